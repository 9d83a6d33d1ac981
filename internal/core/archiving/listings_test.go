package archiving

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// lateStore lists each object only some time after its upload.
type lateStore struct {
	store.Store
	lag      func(key string) time.Duration
	listings atomic.Int64
}

func (s *lateStore) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	s.listings.Add(1)
	return func(yield func(store.Object, error) bool) {
		for o, err := range s.Store.List(ctx, prefix, after, delimited) {
			hidden := err == nil && time.Since(o.Modified) < s.lag(o.Key)
			if !hidden && !yield(o, err) {
				return
			}
		}
	}
}

// listLate makes the first destination a [lateStore] for the databases whose names have the given prefix.
func (n *testNode) listLate(prefix string, lag time.Duration) *lateStore {
	late := &lateStore{Store: n.store(), lag: func(key string) time.Duration {
		if strings.HasPrefix(key, prefix) {
			return lag
		}
		return 0
	}}
	n.a.Stores = func(url string) (store.Store, error) {
		if url == testURL {
			return late, nil
		}
		return n.stores[url], nil
	}
	return late
}

func segmentKey(database, txid int) string {
	return fmt.Sprintf("db%03d/1/0000/%d.ltx", database, txid)
}

// uploadTo stores two segments for each of some databases, in the order of their names.
func (n *testNode) uploadTo(url string, databases int) UnlistedUploads {
	uploads := map[string]time.Time{}
	for i := range databases {
		time.Sleep(time.Millisecond)
		for _, key := range []string{segmentKey(i, 1), segmentKey(i, 2)} {
			testenv.Must(n.t, n.stores[url].Put(n.ctx, key, store.Bytes([]byte("segment")), nil))
			uploads[key] = time.Now()
		}
	}
	return UnlistedUploads{url: url, dirs: groupByDir(uploads), current: true}
}

// awaitListings calls AwaitListings with 20 s to spare, and checks how many whole seconds of virtual time it takes.
func (n *testNode) awaitListings(want time.Duration, all ...UnlistedUploads) error {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.ctx, 20*time.Second)
	defer cancel()
	began := time.Now()
	err := n.a.AwaitListings(ctx, all)
	if got := time.Since(began).Truncate(time.Second); got != want {
		n.t.Errorf("the wait took %s of virtual time, want %s", got, want)
	}
	return err
}

func TestStopWaitsUntilItsUploadsAreListed(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"a prompt store gets one batch of listings": func(t *testing.T, n *testNode) {
			s := n.listLate("", 0)
			testenv.Must(t, n.awaitListings(0, n.uploadTo(testURL, 100)))
			if got := s.listings.Load(); got != listingBatch {
				t.Errorf("%d listings, want %d", got, listingBatch)
			}
		},
		"a late store": func(t *testing.T, n *testNode) {
			n.listLate("", 12*time.Second)
			testenv.Must(t, n.awaitListings(12*time.Second, n.uploadTo(testURL, 100)))
		},
		"a store that stays late": func(t *testing.T, n *testNode) {
			n.listLate("", time.Minute)
			wantError(t, n.awaitListings(20*time.Second, n.uploadTo(testURL, 100)), "db009, and 90 more")
		},
		"an earlier segment is late": func(t *testing.T, n *testNode) {
			n.listLate(segmentKey(0, 1), time.Minute)
			wantError(t, n.awaitListings(20*time.Second, n.uploadTo(testURL, 2)), "(db000)")
		},
		"all databases count once the store has been late": func(t *testing.T, n *testNode) {
			n.listLate("db000", time.Minute)
			uploads := n.uploadTo(testURL, 100)
			uploads.lagged = true
			wantError(t, n.awaitListings(20*time.Second, uploads), "(db000)")
		},
		"a deleted object": func(t *testing.T, n *testNode) {
			uploads := n.uploadTo(testURL, 1)
			testenv.Must(t, n.store().Delete(n.ctx, segmentKey(0, 1)))
			testenv.Must(t, n.awaitListings(0, uploads))
		},
		"the uploads of a term that ended long ago": func(t *testing.T, n *testNode) {
			uploads := n.uploadTo(testURL, 1)
			time.Sleep(maxUploadAge)
			n.store().Inject(store.Fault{Err: errOutage})
			testenv.Must(t, n.awaitListings(0, uploads))
		},
		"one failed listing does not hide the lag": func(t *testing.T, n *testNode) {
			n.listLate("", time.Minute)
			uploads := n.uploadTo(testURL, 1)
			n.store().Inject(store.Fault{Err: errOutage, Times: 1})
			wantError(t, n.awaitListings(20*time.Second, uploads), "(db000)")
		},
		"an outage fails the stop only if the store has been late": func(t *testing.T, n *testNode) {
			uploads := n.uploadTo(testURL, 1)
			n.store().Inject(store.Fault{Err: errOutage})
			testenv.Must(t, n.awaitListings(finalCheckTimeout, uploads))
			uploads.lagged = true
			wantError(t, n.awaitListings(20*time.Second, uploads), "(db000)")
		},
		"another destination suffices only if it has every commit": func(t *testing.T, n *testNode) {
			n.listLate("", time.Hour)
			late, other := n.uploadTo(testURL, 1), n.uploadTo(secondURL, 1)
			testenv.Must(t, n.awaitListings(20*time.Second, late, other))
			other.current = false
			wantError(t, n.awaitListings(20*time.Second, late, other), testURL)
		},
	}, testURL, secondURL)
}
