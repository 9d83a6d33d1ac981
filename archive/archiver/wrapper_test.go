package archiver

import (
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
)

func TestCompletedStoreHidesNoCapability(t *testing.T) {
	storetest.Wrapper[*completedStore](t, func(s store.Store) *completedStore { return &completedStore{Store: s} })
}
