package catalog

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// ErrWitness indicates that an operation needs a database, but this node is a witness.
var ErrWitness = errors.New("this node is a witness and stores no databases")

const (
	// changeSpacing is the shortest time between the later iterations of [Set.Changes], because thousands of
	// databases change together in a failover.
	changeSpacing = 20 * time.Millisecond
	// recheckInterval is the longest time between them. No notification reports a late lease renewal, a recovered
	// disk, or most conditions on another node.
	recheckInterval = 200 * time.Millisecond
)

// Wait blocks until local readers see the given position of a database. It fails if the database is
// unknown, the position was lost in a failover, or ctx is done.
func (s *Set) Wait(ctx context.Context, name string, pos walstream.Position) error {
	d := s.Known(name)
	if d == nil && s.Config.Witness {
		return fmt.Errorf("wait for %s: %w here: %w; use another node", name, api.ErrUnknownDatabase, ErrWitness)
	}
	if d == nil {
		return fmt.Errorf("wait for %s: %w", name, api.ErrUnknownDatabase)
	}
	for {
		state := s.Cluster.Changed()
		visible, advanced := d.Progress.Position()
		switch {
		case !s.Cluster.State().Line().OnLine(name, pos):
			return fmt.Errorf("wait for %s of %s: %w", pos, name, api.ErrLineLost)
		case visible.Compare(pos) >= 0:
			return nil
		}
		select {
		case <-advanced:
		case <-state:
		case <-ctx.Done():
			return fmt.Errorf("wait for %s of %s: the visible position is %s: %w", pos, name, visible, ctx.Err())
		}
	}
}

// Changes yields immediately, and again whenever the cluster, this node's term as primary or the state of a database
// may have changed. It ends when ctx is done.
func (s *Set) Changes(ctx context.Context) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		spacing := backoff.Backoff{Min: time.Millisecond, Max: changeSpacing}
		recheck := backoff.Backoff{Min: 10 * time.Millisecond, Max: recheckInterval}
		for {
			cluster, database := s.Cluster.Changed(), s.Shared.StateChanged.Next()
			if !yield(struct{}{}) || !spacing.Wait(ctx) {
				return
			}
			select {
			case <-cluster:
			case <-database:
			case <-time.After(recheck.Next()):
			case <-ctx.Done():
				return
			}
		}
	}
}

// Await checks a condition after each of [Set.Changes]. It returns false if ctx is done before the condition holds.
func (s *Set) Await(ctx context.Context, holds func() bool) bool {
	for range s.Changes(ctx) {
		if holds() {
			return true
		}
	}
	return false
}

// Writable reports whether this primary has finished making its databases writable. It ignores databases that
// are not expected to become writable, such as one whose file lsnode cannot replicate.
func (s *Set) Writable() bool { return s.pending.done(s.Names, s.isPending) }

// pendingScan finds a database that is not writable yet. Every waiting request needs the result, so a scan continues
// where the previous scan stopped. It is safe for concurrent use.
type pendingScan struct {
	rest   atomic.Pointer[[]string]
	listed atomic.Pointer[time.Time]
}

// done reports whether no database is pending. It lists the databases only to confirm that, and periodically in case
// the pending database was removed. Only one of the waiting requests makes that periodic listing.
func (s *pendingScan) done(list func() []string, isPending func(string) bool) bool {
	anyPending := func(names []string) bool {
		i := slices.IndexFunc(names, isPending)
		if i >= 0 {
			s.rest.Store(new(names[i:]))
		}
		return i >= 0
	}
	listed := s.listed.Load()
	due := (listed == nil || time.Since(*listed) >= recheckInterval) && s.listed.CompareAndSwap(listed, new(time.Now()))
	if rest := s.rest.Load(); rest != nil && !due && anyPending(*rest) {
		return false
	}
	if anyPending(list()) {
		return false
	}
	s.rest.Store(nil)
	return true
}
