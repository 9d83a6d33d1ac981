package ltxstream

import (
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
)

func TestWrappersKeepCapabilities(t *testing.T) {
	storetest.Wrapper[Buffered](t, func(s store.Store) Buffered { return Buffered{s} })
}
