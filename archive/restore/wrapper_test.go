package restore

import (
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
)

func TestWrappersKeepCapabilities(t *testing.T) {
	storetest.Wrapper[stallGuard](t, func(s store.Store) stallGuard { return stallGuard{Store: s} })
}
