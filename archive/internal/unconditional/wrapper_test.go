package unconditional_test

import (
	"testing"

	"github.com/lsnode/lsnode/archive/internal/unconditional"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
)

func TestWrappersKeepCapabilities(t *testing.T) {
	type emulated = store.Store // the type is unexported, and storetest imports its package
	storetest.Wrapper[emulated](t, func(s store.Store) emulated { return unconditional.Emulate(s) })
}
