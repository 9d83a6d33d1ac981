package archiving

import (
	"context"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/api"
)

// restorableTimeout limits the opening of a destination, and the listing of one database there.
const restorableTimeout = 30 * time.Second

// ListRestorable returns the time range available for a database's point-in-time recovery, and the number of requests
// that it has sent. If the archive has gaps, the range is the one after the last gap. Of several destinations, the one whose
// range ends latest counts.
type ListRestorable func(name string) (_ api.Restorable, requests int)

// RestorableLister returns a function that lists databases until ctx is done. Its first call opens the destinations.
// Later calls skip a destination that has timed out, unless all have.
func (a *Archives) RestorableLister(ctx context.Context) ListRestorable {
	var requests atomic.Int64
	var stores []func() (store.Store, error)
	for _, url := range a.Config.Archives() {
		stores = append(stores, sync.OnceValues(func() (store.Store, error) {
			ctx, cancel := context.WithTimeout(ctx, restorableTimeout)
			defer cancel()
			requests.Add(1)
			st, err := a.OpenOwned(ctx, url)
			return countedStore{st, &requests}, err
		}))
	}
	hung := map[int]bool{}
	return func(name string) (api.Restorable, int) {
		var results []api.Restorable
		for i, open := range stores {
			if hung[i] && len(hung) < len(stores) {
				continue
			}
			began := time.Now()
			results = append(results, listRestorable(ctx, open, name))
			if time.Since(began) >= restorableTimeout {
				hung[i] = true
			}
		}
		return slices.MaxFunc(results, func(a, b api.Restorable) int { return a.To.Compare(b.To) }), int(requests.Swap(0))
	}
}

// listRestorable lists a database at one destination.
func listRestorable(ctx context.Context, open func() (store.Store, error), name string) api.Restorable {
	st, err := open()
	ctx, cancel := context.WithTimeout(ctx, restorableTimeout)
	defer cancel()
	r := api.Restorable{Database: name}
	if err != nil {
		r.Error = err.Error()
	} else if listing, err := restore.NewSource(st, name).List(ctx); err != nil {
		r.Error = fmt.Sprintf("determine the restorable range: %v", err)
	} else if i := len(listing.Ranges) - 1; i >= 0 {
		r.From, r.To = listing.Ranges[i].FirstTime, listing.Ranges[i].LastTime
	}
	return r
}

// countedStore counts the calls that read a store.
type countedStore struct {
	store.Store
	calls *atomic.Int64
}

func (s countedStore) Unwrap() store.Store { return s.Store }

func (s countedStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	s.calls.Add(1)
	return s.Store.Get(ctx, key, offset, length)
}

func (s countedStore) Stat(ctx context.Context, key string) (store.Object, error) {
	s.calls.Add(1)
	return s.Store.Stat(ctx, key)
}

func (s countedStore) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	s.calls.Add(1)
	return s.Store.List(ctx, prefix, after, delimited)
}
