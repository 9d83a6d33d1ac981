package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/fate"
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

// forgottenError is the result of a wait for a commit whose fate no node can tell any more.
type forgottenError struct{}

func (forgottenError) Error() string {
	return "the commit is older than the failovers that the cluster remembers, so its outcome is unknown"
}

func (forgottenError) Is(target error) bool { return target == api.ErrUnconfirmed }

// Wait blocks until local readers see the given position of a database. It fails if the database is unknown, or ctx is
// done. The error wraps [api.ErrLineLost] if the commit was lost, and [api.ErrUnconfirmed] if it is too old to tell.
func (s *Set) Wait(ctx context.Context, name string, pos walstream.Position) error {
	d := s.Known(name)
	switch {
	case s.Config.Witness:
		return fmt.Errorf("wait for %s: %w here: %w; use another node", name, api.ErrUnknownDatabase, ErrWitness)
	case d == nil && !s.Config.Takes(name):
		return fmt.Errorf("wait for %s: %w on this node", name, api.ErrUnknownDatabase)
	}
	waiting := ctx
	if s.unheardOf(name, pos) {
		var deny context.CancelCauseFunc
		waiting, deny = context.WithCancelCause(ctx)
		defer deny(nil)
		go func() { // in the background, because the commit may arrive while a former primary does not respond
			if err := s.awaitDenial(waiting, name, pos); err != nil {
				deny(err)
			}
		}()
	}
	if d == nil && !s.Await(waiting, func() bool { d = s.Known(name); return d != nil }) {
		return fmt.Errorf("wait for %s: %w", name, cmp.Or(ctx.Err(), context.Cause(waiting)))
	}
	for {
		state := s.Cluster.Changed()
		visible, advanced := d.Progress.Position()
		switch (fate.View{Line: s.Cluster.State().Line(), Database: name, Has: visible}).Of(pos) {
		case fate.Kept:
			return nil
		case fate.Lost:
			return fmt.Errorf("wait for %s of %s: %w", pos, name, api.ErrLineLost)
		case fate.Forgotten:
			return fmt.Errorf("wait for %s of %s: %w", pos, name, forgottenError{})
		}
		select {
		case <-advanced:
		case <-state:
		case <-waiting.Done():
			return fmt.Errorf("wait for %s of %s: the visible position is %s: %w", pos, name, visible, cmp.Or(ctx.Err(), context.Cause(waiting)))
		}
	}
}

// Latest is the primary's knowledge of a database, which no other node's can be ahead of.
type Latest struct {
	Epoch      walstream.Epoch `json:"epoch"` // the primary's, or zero if its version does not report it
	Registered bool            `json:"registered"`
}

// unheardOf reports whether this node lacks the database or the epoch of a position.
func (s *Set) unheardOf(name string, pos walstream.Position) bool {
	return s.Known(name) == nil || uint64(pos.Epoch) > s.Cluster.State().Line().Newest()
}

// awaitDenial returns the reason why a position that this node has not heard of will never arrive. Only the primary can
// tell, because this node's cluster state may be behind. It returns nil if the node hears of it, or ctx is done.
func (s *Set) awaitDenial(ctx context.Context, name string, pos walstream.Position) error {
	for range s.Changes(ctx) {
		if !s.unheardOf(name, pos) {
			break
		}
		switch latest, err := s.AskPrimary(ctx, name); {
		case err != nil:
		case !latest.Registered && s.Known(name) == nil:
			return api.ErrUnknownDatabase
		case latest.Epoch != 0 && pos.Epoch > latest.Epoch: // the position is from another cluster
			return api.ErrLineLost
		}
	}
	return nil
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
