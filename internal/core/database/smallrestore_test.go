package database

import (
	"context"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// hangingDownloads is a store that counts its downloads, each of which blocks until it is canceled.
type hangingDownloads struct {
	store.Store
	started atomic.Int32
}

func (s *hangingDownloads) Get(ctx context.Context, _ string, _, _ int64) (io.ReadCloser, store.Object, error) {
	s.started.Add(1)
	<-ctx.Done()
	return nil, store.Object{}, ctx.Err()
}

func TestSmallRestoresHaveTheirOwnLimitAndNoCache(t *testing.T) {
	t.Parallel()
	const smallSlots = 3
	for name, c := range map[string]struct {
		pages            uint32
		downloads, small int // the restores that run concurrently, and those among them that count as small
		cached           bool
	}{
		"small": {pages: 20, downloads: smallSlots, small: smallSlots},
		"large": {pages: 1000, downloads: 1, cached: true},
	} {
		t.Run(name, func(t *testing.T) {
			st := &hangingDownloads{Store: store.NewMemory(nil)}
			archivetest.New(t, st.Store, "app", archivetest.Options{Pages: c.pages}, "epoch 1\nsnapshot 1")
			point, err := restore.Find(t.Context(), st.Store, "app", restore.Target{})
			testenv.Must(t, err)
			point.Store = st
			var searches atomic.Int32
			u := &Upstream{Epoch: 1, Timeline: timelineOf(), Restores: make(dbfile.Limiter, 1), SmallRestores: make(dbfile.Limiter, smallSlots),
				Archive: func(context.Context, string) (*restore.Point, error) { searches.Add(1); return point, nil }}

			var followers []*Follower
			for range smallSlots + 2 {
				followers = append(followers, NewFollower(newTestNode(t).d, u))
			}
			ctx, cancel := context.WithCancel(t.Context())
			var seeds sync.WaitGroup
			defer seeds.Wait()
			defer cancel()
			for _, f := range followers {
				seeds.Go(func() { _ = f.seedFromArchive(ctx, true) }) // ends by the cancellation
			}
			// The last seed to search keeps the only slot of Restores, while it downloads or waits for a small slot.
			testenv.Eventually(t, "all slots are in use", func() bool {
				return int(st.started.Load()) >= c.downloads && int(searches.Load()) > c.small
			})
			cached := false
			for _, f := range followers {
				_, err := os.Stat(f.Database.archiveSpoolPath())
				cached = cached || err == nil
			}
			if n := int(st.started.Load()); n != c.downloads || len(u.SmallRestores) != c.small || cached != c.cached {
				t.Errorf("%d downloads, of which %d count as small; cached: %v", n, len(u.SmallRestores), cached)
			}

			cancel()
			if seeds.Wait(); len(u.Restores) > 0 || len(u.SmallRestores) > 0 {
				t.Errorf("canceled seeds still hold %d slots, and %d small slots", len(u.Restores), len(u.SmallRestores))
			}
		})
	}
}
