package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/api"
)

// cleanupGrace is how long a test that was canceled or has timed out may take to delete its probe object and return.
const cleanupGrace = time.Second

var (
	errNoResponse = errors.New("the store does not respond")
	errFellBehind = errors.New("the archive was lagging or failing while this node was primary, and no write test has passed since")
)

// storeTests runs this node's tests of one destination, one at a time. A hung mount ignores a test's context, so each
// further test would block another thread. storeTests is safe for concurrent use.
type storeTests struct {
	once    sync.Once     // creates running
	running chan struct{} // holds a value until the outstanding test returns, even after its time limit
	// failure is why this node counts as unable to write here until a write test passes. It is usually nil.
	failure atomic.Pointer[error]
	// passedAt is when the last probe passed. Only the outstanding test uses it.
	passedAt time.Time
}

// run calls test once the previous test has returned. The limit includes that wait. If the limit expires, the error wraps
// errNoResponse, and test may still be running.
func (t *storeTests) run(ctx context.Context, limit time.Duration, test func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := t.runUntilDone(ctx, test)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("%w: %w", errNoResponse, err)
	}
	return err
}

func (t *storeTests) runUntilDone(ctx context.Context, test func(context.Context) error) error {
	t.once.Do(func() { t.running = make(chan struct{}, 1) })
	select {
	case t.running <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("an earlier test has not returned: %w", ctx.Err())
	}
	result := make(chan error, 1)
	go func() {
		defer func() { <-t.running }()
		result <- test(ctx)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return err
	case <-time.After(cleanupGrace):
		return ctx.Err()
	}
}

// probe runs [store.Check] within a test that was requested at the given time. A probe that has passed while that test
// waited for its turn counts instead, because a slow store could not finish both within the limit.
func (t *storeTests) probe(ctx context.Context, st store.Store, requested time.Time) error {
	if t.passedAt.After(requested) {
		return nil
	}
	err := store.Check(ctx, st)
	if err == nil {
		t.passedAt = time.Now()
	}
	return err
}

// record stores and returns the result of a write test that ran with ctx. A canceled test proves nothing.
func (t *storeTests) record(ctx context.Context, err error) error {
	if err == nil {
		t.failure.Store(nil)
	} else if !errors.Is(ctx.Err(), context.Canceled) {
		t.failure.Store(&err)
	}
	return err
}

// EndTerm records at which destinations this primary has failed to keep up, so that the role does not return to it
// before a write test has passed. Call it while the term's session is still set.
func (a *Archives) EndTerm() {
	for i, place := range a.destinationStatus(time.Now()) {
		switch failure := &a.destinations[i].tests.failure; place.State {
		case api.ArchiveLagging, api.ArchiveFailing:
			failure.Store(&errFellBehind)
		case api.ArchiveOK:
			failure.Store(nil)
		}
	}
}

// WriteError returns why this node could not continue the archive if it became primary. It returns "" if no reason is
// known, and on a node that is primary or never will be.
func (a *Archives) WriteError() string {
	for _, dest := range a.destinations {
		if err := dest.writeError(); err != nil && a.mayLead() && a.Role.Session() == nil {
			return err.Error()
		}
	}
	return ""
}

// access reports whether this node has a [Archives.WriteError], and whether an outage of the store may explain it. A failed
// reading rules that out, because the primary's uploads were succeeding at the time.
func (a *Archives) access() (unable, maybeOutage bool) {
	unable = a.WriteError() != ""
	ownFault := slices.ContainsFunc(a.destinations, func(dest *destination) bool { return dest.readingError() != nil })
	return unable, unable && !ownFault
}

func (s *destination) readingError() error {
	if r := s.reading.Load(); r != nil {
		return r.err
	}
	return nil
}

func (s *destination) writeError() error {
	if err := s.readingError(); err != nil {
		return err
	}
	if err := s.tests.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (a *Archives) mayLead() bool { return !a.Config.Nonvoter && !a.Config.NoPromote }
