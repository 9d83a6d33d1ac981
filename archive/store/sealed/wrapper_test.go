package sealed

import (
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
)

func TestWrappersKeepCapabilities(t *testing.T) {
	storetest.Wrapper[*Store](t, func(s store.Store) *Store { return New(s, nil) })
	storetest.Wrapper[guarded](t, func(s store.Store) guarded { return guarded{s} })
}
