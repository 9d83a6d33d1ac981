package archiving

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// maxObserveInterval is the longest pause between two checks of whether the cluster's archive has appeared in a
// configured archive directory.
const maxObserveInterval = time.Minute

// ObserveDirectories waits until the cluster's archive appears in each destination that is a directory, and
// records that in a local marker file. It returns when every marker exists or ctx is canceled.
//
// The marker protects a follower that is promoted while the archive's disk is not mounted. Without it, the
// node would take the empty mount point for a new destination and start an archive there. The replicated
// state cannot serve this purpose, because the same URL may name a different local directory on each host.
func (a *Archives) ObserveDirectories(ctx context.Context) {
	var all sync.WaitGroup
	for _, dest := range a.destinations {
		all.Go(func() { dest.observe(ctx) })
	}
	all.Wait()
}

// observe implements ObserveDirectories for one destination.
func (s *destination) observe(ctx context.Context) {
	var st store.Store
	for pause := 250 * time.Millisecond; ; pause = min(2*pause, maxObserveInterval) {
		var err error
		if st == nil {
			st, err = s.archives.OpenStore(ctx, s.url)
		}
		if err != nil {
			st = nil
		} else if !st.Directory() || s.findMarker(st) != "" {
			return
		} else if err = s.markIfOwned(ctx, st); err == nil {
			return
		}
		s.archives.Shared.Logger.Debug("the archive is not at this destination yet", "archive", s.url, "reason", err)
		if store.Pause(ctx, pause) != nil {
			return
		}
	}
}

// markIfOwned records in a local file that this node has seen the cluster's archive in st. It returns an error
// if st does not belong to this cluster.
func (s *destination) markIfOwned(ctx context.Context, st store.Store) error {
	if err := s.archives.checkOwned(ctx, st); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writeMarker(st)
}
