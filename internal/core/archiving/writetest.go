package archiving

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// This file provides the evidence on which package failover decides.

const (
	// WriteTestTimeout limits a host's write test. A store that accepts no small object in this time is not merely slow.
	WriteTestTimeout = time.Minute
	// The primary repeats its test, so that a store that fails some requests of every host does not depose it.
	accessAttempts = 3
	accessPause    = time.Second
)

// Stalled reports whether this node is primary, an upload has been due at every destination for the given time, and no
// destination has accepted anything meanwhile.
func (a *Archives) Stalled(limit time.Duration) bool {
	r := a.Role.Session()
	if at := a.uploadedAt.Load(); r == nil || r.Archiver == nil || at != nil && time.Since(*at) < limit {
		return false
	}
	interval := a.Policy().Segment
	inTime := func(s archiver.Status) bool {
		return s.Transactions == 0 || s.Since.IsZero() || time.Since(s.Since)-interval < limit
	}
	return slices.ContainsFunc(a.Databases.All(), func(d *database.Database) bool {
		return !slices.ContainsFunc(r.Archiver.Status(d.Name), inTime)
	})
}

// Uploads names the primary's newest upload at each destination, by which another host recognizes the same archive.
type Uploads []verdict

// NewestUploads returns the argument for another host's [Archives.TestWrite].
func (a *Archives) NewestUploads() (all Uploads) {
	if r := a.Role.Session(); r != nil && r.Archiver != nil {
		for i, dest := range a.destinations {
			all = append(all, verdict{ID: fanout.ID(dest.url), Newest: r.Archiver.At(i).Newest()})
		}
	}
	return all
}

// TestWrite returns nil if this node finds the primary's archive at one of its destinations, and can write there.
func (a *Archives) TestWrite(ctx context.Context, newest Uploads) error {
	began := time.Now()
	primary := verdicts{Destinations: newest, at: began}
	return a.anyDestination(ctx, func(ctx context.Context, dest *destination) error {
		v := primary.forDestination(a.Config.Archives(), dest.index, primary.primary, primary.at)
		if v.elsewhere {
			return errElsewhere
		}
		return dest.runWriteTest(ctx, func(ctx context.Context) error {
			st, err := a.OpenStore(ctx, dest.url)
			if err != nil {
				return err
			}
			// The claim names no epoch, because this primary may never have reached the store.
			if err := a.checkClaim(ctx, st, dest, claim{key: v.Newest}, true); err != nil {
				return err
			}
			return dest.tests.probe(ctx, st, began)
		})
	})
}

// runWriteTest runs a test for at most WriteTestTimeout, and records its result.
func (s *destination) runWriteTest(ctx context.Context, test func(context.Context) error) error {
	return s.tests.record(ctx, s.tests.run(ctx, WriteTestTimeout, test))
}

// AccessError returns why no destination accepts a write from this primary. It returns nil if one does, or if one belongs
// to another cluster, which no change of primary corrects.
func (a *Archives) AccessError(ctx context.Context) error {
	uploaded := a.uploadedAt.Load()
	err := a.anyDestination(ctx, func(ctx context.Context, dest *destination) error {
		return dest.runWriteTest(ctx, dest.checkAccess)
	})
	if a.uploadedAt.Load() != uploaded { // the test takes several requests, so it can time out while slow uploads succeed
		return nil
	}
	return err
}

// checkAccess implements [Archives.AccessError] for one destination.
func (s *destination) checkAccess(ctx context.Context) error {
	for attempt := 1; ; attempt++ {
		err := s.tryWrite(ctx)
		if err == nil || errors.Is(err, owner.ErrForeign) || errors.Is(err, owner.ErrOutlived) {
			return nil
		}
		if attempt == accessAttempts || !backoff.Sleep(ctx, accessPause) {
			return err
		}
	}
}

// tryWrite creates one probe object through the store that the archiver uses.
func (s *destination) tryWrite(ctx context.Context) error {
	st, err := s.writableStore(ctx)
	if err != nil {
		return err
	}
	if err := store.Check(ctx, firstWrite{st}); !errors.Is(err, errAccepted) {
		return err
	}
	return nil
}

var errAccepted = errors.New("the store has accepted a write")

// firstWrite ends a [store.Check] with errAccepted after its first write, because a slow store may not finish the rest.
type firstWrite struct{ store.Store }

// Unwrap returns the wrapped store.
func (s firstWrite) Unwrap() store.Store { return s.Store }

// Put implements [store.Store].
func (s firstWrite) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if err := s.Store.Put(ctx, key, body, meta); err != nil && !errors.Is(err, store.ErrExists) {
		return err
	}
	return errAccepted
}

// anyDestination runs a write test on all destinations concurrently, and returns nil as soon as one passes.
func (a *Archives) anyDestination(ctx context.Context, test func(context.Context, *destination) error) error {
	if len(a.destinations) == 0 {
		return errors.New("this node has no archive")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(a.destinations))
	for _, dest := range a.destinations {
		go func() { results <- test(ctx, dest) }()
	}
	var errs error
	for range a.destinations {
		err := <-results
		if err == nil {
			return nil
		}
		errs = errors.Join(errs, err)
	}
	return errs
}
