package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/node/api"
)

// emptyCheckTimeout limits how long SnapshotToNewDisk waits to learn whether a destination is empty.
const emptyCheckTimeout = 15 * time.Second

// SnapshotToNewDisk implements [httpapi.Backend].
func (a *Archives) SnapshotToNewDisk(ctx context.Context, name string) (api.Snapshotted, error) {
	var initialized []string
	err := a.WithArchiver(ctx, "initialize a new archive disk for", name, func(ctx context.Context, all *fanout.Archiver) error {
		empty, unreadable := a.emptyDestinations(ctx)
		if len(empty) == 0 && unreadable != nil {
			return fmt.Errorf("no readable destination is empty, and the new disk may be at one that cannot be read; "+
				"make it reachable and retry: %w", unreadable)
		}
		for _, dest := range empty {
			if err := dest.initialize(ctx, all.At(dest.index)); err != nil {
				return fmt.Errorf("initialize archive %s: %w", dest.url, err)
			}
			initialized = append(initialized, dest.url)
		}
		return nil
	})
	if err != nil {
		return api.Snapshotted{}, err
	}
	made, err := a.Snapshot(ctx, name)
	made.Initialized = initialized
	return made, err
}

// emptyDestinations returns the destinations that belong to no cluster, and the errors of those that could not
// be read.
func (a *Archives) emptyDestinations(ctx context.Context) (empty []*destination, unreadable error) {
	ctx, cancel := context.WithTimeout(ctx, emptyCheckTimeout)
	defer cancel()
	errs := make([]error, len(a.destinations))
	var all sync.WaitGroup
	for i, dest := range a.destinations {
		all.Go(func() {
			st, err := a.OpenStore(ctx, dest.url)
			if err == nil {
				_, err = owner.Read(ctx, st)
			}
			errs[i] = err
		})
	}
	all.Wait()
	isEmpty := func(err error) bool { return errors.Is(err, owner.ErrNone) }
	for i, err := range errs {
		if isEmpty(err) {
			empty = append(empty, a.destinations[i])
		}
	}
	return empty, errors.Join(slices.DeleteFunc(errs, isEmpty)...)
}

// initialize starts a new archive on a disk that was replaced or wiped, and has all databases uploaded again.
// If a crash interrupts the uploads, the next primary completes them.
func (s *destination) initialize(ctx context.Context, to *archiver.Archiver) error {
	return to.Reset(ctx, func(ctx context.Context) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		// The disk has been replaced, so discard s.store and have it opened and checked again. The existing
		// object may have cached encryption keys that it read from the old disk.
		s.store, s.probed, s.ownerCheckedAt = nil, false, time.Time{}
		if _, err := s.writableStoreLocked(ctx, true); err != nil {
			return err
		}
		s.replaced.Store(true)
		s.archives.tasks.replaced.Notify()
		s.archives.Logger.Warn("started a new archive on an empty disk; earlier restore points are not on it",
			"archive", s.url)
		return nil
	})
}
