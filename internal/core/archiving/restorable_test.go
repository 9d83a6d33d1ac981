package archiving

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestRestorableListerCountsItsRequests(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const url = "file:///archive"
		var received atomic.Int64
		n := newTestNode(t, url)
		n.stores[url] = namedStore{store.NewMemory(func(store.Request) { received.Add(1) }), url}
		testenv.Must(t, n.lead().claim())
		list := n.a.RestorableLister(t.Context())
		for _, name := range []string{"first", "second"} {
			received.Store(0)
			if _, got := list(name); got == 0 || got != int(received.Load()) {
				t.Errorf("%s: counted %d requests, but the store received %d", name, got, received.Load())
			}
		}
	})
}

func TestRestorableListerWaitsOnceForAHungDestination(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const url = "file:///hung"
		var hangs atomic.Bool
		var waits atomic.Int64
		n := newTestNode(t, url, "file:///other")
		n.stores[url] = namedStore{store.NewMemory(func(store.Request) {
			if hangs.Load() {
				waits.Add(1)
				time.Sleep(restorableTimeout * 2 / 3) // the opening succeeds, and the listing times out
			}
		}), url}
		testenv.Must(t, n.lead().claim())
		hangs.Store(true)
		list := n.a.RestorableLister(t.Context())
		list("first")
		waits.Store(0)
		list("second")
		if got := waits.Load(); got != 0 {
			t.Errorf("the second listing sent %d requests to the hung destination, want none", got)
		}
	})
}
