package archiving

import (
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
)

func TestWrappersKeepCapabilities(t *testing.T) {
	storetest.Wrapper[guardedStore](t, func(s store.Store) guardedStore { return guardedStore{Store: s} })
	storetest.Wrapper[*watchedStore](t, func(s store.Store) *watchedStore { return &watchedStore{Store: s} })
	storetest.Wrapper[countedStore](t, func(s store.Store) countedStore { return countedStore{Store: s} })
	storetest.Wrapper[firstWrite](t, func(s store.Store) firstWrite { return firstWrite{Store: s} })
}
