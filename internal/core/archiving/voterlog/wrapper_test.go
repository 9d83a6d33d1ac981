package voterlog

import (
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
)

func TestWrappersKeepCapabilities(t *testing.T) {
	storetest.Wrapper[*Overlay](t, func(s store.Store) *Overlay { return &Overlay{Store: s} })
}
