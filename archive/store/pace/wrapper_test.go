package pace

import (
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
)

func TestWrappersKeepCapabilities(t *testing.T) {
	storetest.Wrapper[*paced](t, func(s store.Store) *paced { return &paced{Store: s} })
}
