package archiving

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// maxObserveInterval is the longest pause between two polls while a node waits for the primary to create the
// archive in a directory.
const maxObserveInterval = time.Minute

// ObserveDirectories polls each destination that is a directory until it contains this cluster's archive, and
// records that fact in a local marker file. It returns when all have markers or ctx is canceled.
//
// An unmounted disk looks like an empty directory. The marker tells this node that an archive belongs there, so
// the node does not start a new one. Markers are local because a path can name a different disk on each host.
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
	for retry := (backoff.Backoff{Min: 250 * time.Millisecond, Max: maxObserveInterval}); ; {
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
		s.archives.Logger.Debug("the archive is not at this destination yet", "archive", s.url, "reason", err)
		if store.Pause(ctx, retry.Next()) != nil {
			return
		}
	}
}

// markIfOwned notes on the local disk that st holds this cluster's archive. If st is later found empty, the
// note tells the node that the archive has vanished. markIfOwned fails if st does not belong to this cluster.
func (s *destination) markIfOwned(ctx context.Context, st store.Store) error {
	if err := s.archives.checkOwned(ctx, st); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writeMarker(st)
}
