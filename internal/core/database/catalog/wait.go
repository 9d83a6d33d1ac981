package catalog

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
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

// AwaitsRestore reports whether the application and migrations must not start yet, because the primary is restoring a
// missing file from the archive. Once a tenant's restore has failed, tenants delay them only if there is no other database.
func (s *Set) AwaitsRestore() bool {
	all, waiting, failed := s.All(), 0, false
	for _, d := range all {
		if !d.AwaitsRestore() || !s.Cluster.SoleVoter() {
			continue
		}
		if waiting++; s.Config.DBDir == "" || s.Registry.Explicit(d.Name) {
			return true
		}
		failed = failed || d.RestoreFailed()
	}
	return waiting > 0 && (!failed || waiting == len(all))
}

// relistEach is the time between two listings of a [pendingScan], for each database that it has yet to check.
const relistEach = time.Millisecond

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
	listed, rest := s.listed.Load(), s.rest.Load()
	interval := recheckInterval
	if rest != nil {
		interval = max(interval, min(time.Duration(len(*rest))*relistEach, time.Second))
	}
	outdated := listed == nil || time.Since(*listed) >= interval
	due := outdated && s.listed.CompareAndSwap(listed, new(time.Now()))
	if rest != nil && !due && anyPending(*rest) {
		return false
	}
	if anyPending(list()) {
		return false
	}
	s.rest.Store(nil)
	return true
}
