package app

// This file confirms the commits that the primary makes during a read. A link in a mail writes during a GET, and nothing
// tells such a request from a page view. Most reads only overlap the commits of other requests, so the rule is weaker than
// a write's: it keeps an isolated primary from confirming a link, but lets no lagging follower stall or fail a page.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/ledger"
	"github.com/lsnode/lsnode/internal/optional/proxy"
)

const (
	// pagePatience is how long a read waits for a quorum before a renewal of the lease suffices.
	pagePatience = 500 * time.Millisecond
	// renewalPoll is how often a read checks for that renewal.
	renewalPoll = 10 * time.Millisecond
)

var errStuck = errors.New("a database is stuck")

// pageWindow is the period from the start of a read on the primary.
type pageWindow struct{ *syncWindow }

// trackPage returns the function that confirms a read's commits, or nil if no failover could lose them.
func (r *router) trackPage() (sync func(context.Context) error) {
	if r.Roles.Session() == nil || r.Cluster.SoleVoter() {
		return nil
	}
	w := pageWindow{r.openWindow()}
	if w.term == nil {
		return nil
	}
	return w.sync
}

// sync waits until the window's commits are on a quorum. After pagePatience, or if the wait for a quorum fails, it is enough
// that a quorum has renewed the lease since those commits. It fails if the term ends first.
func (w pageWindow) sync(ctx context.Context) error {
	unflushed := w.flushNominees(ctx)
	if w.safe(unflushed) {
		return nil
	}
	lease := w.Roles.Lease()
	if lease == nil {
		return proxy.ErrDeposed
	}
	renewed := lease.WatchRenewal()
	ctx, cancel := context.WithTimeout(ctx, maxSyncWait)
	defer cancel()
	// An fsync ignores its context, so the wait needs its own goroutine. That may outlast this call, and gets a copy of the window.
	synced, own := make(chan error, 1), pageWindow{new(*w.syncWindow)}
	go func() { synced <- own.awaitQuorum(ctx, unflushed) }()
	poll := time.NewTimer(pagePatience)
	defer poll.Stop()
	for {
		select {
		case err := <-synced:
			if err == nil {
				w.synced = own.synced
				return nil
			}
		case <-poll.C:
		case <-ctx.Done():
			return fmt.Errorf("wait for a renewal of the lease: %w", ctx.Err())
		}
		switch ended := w.term.Ctx.Err() != nil; {
		case w.safe(unflushed):
			return nil
		case ended:
			return proxy.ErrDeposed
		case renewed():
			return nil
		}
		poll.Reset(renewalPoll)
	}
}

// flushNominees logs the commits that the read may have made, and returns the databases for which that has failed.
func (w pageWindow) flushNominees(ctx context.Context) (unflushed []string) {
	names, err := w.nominees()
	if err != nil { // without file events, any database may have a commit
		names = w.names()
	}
	for _, name := range names {
		if w.tryFlush(ctx, name, false) != nil {
			unflushed = append(unflushed, name)
		}
	}
	return unflushed
}

// safe reports whether a quorum or this node's successor has all commits of the window. It needs no running term.
func (w pageWindow) safe(unflushed []string) bool {
	if w.Transferred(w.term) {
		return true
	}
	// The ledger comes last, because capture may log a commit meanwhile.
	if slices.ContainsFunc(unflushed, w.uncaptured) {
		return false
	}
	if w.checkTerm(w.term) != nil && slices.ContainsFunc(slices.Concat(w.names(), unflushed), w.missedByTerm) {
		return false
	}
	lacking, _ := w.lacking()
	return len(lacking) == 0
}

// uncaptured reports whether a database that could not be flushed may have a commit of the window that the term will still
// log. A file that cannot be replicated does not count, because no wait would help it.
func (w pageWindow) uncaptured(name string) bool {
	switch d := w.Databases.Known(name); {
	case w.checkTerm(w.term) != nil:
		return false
	case d == nil:
		return w.modified(name)
	case d.Capture.Running():
		return d.Capture.Behind() && w.modified(name)
	default:
		starting := d.Progress.Opening() || d.Progress.NotCreated()
		return starting && w.modified(name)
	}
}

// missedByTerm reports whether a database may have a commit of the window that the ending term has not logged. The file's
// timestamp comes last, because the fence changes it too.
func (w pageWindow) missedByTerm(name string) bool {
	d := w.Databases.Known(name)
	if d != nil && !d.Capture.Behind() && d.Capture.Running() && w.Roles.Session() == w.term {
		return false
	}
	_, drained := w.term.Drained.Load(name)
	return !drained && w.modified(name)
}

// lacking returns the databases with logged commits of the window that no quorum is known to have, and the ledger's number.
func (w pageWindow) lacking() (names []string, number uint64) {
	names, number = w.term.Ledger.CommittedAfter(w.synced)
	if len(names) == 0 {
		return nil, number
	}
	entries := w.term.Ledger.Since(ledger.Mark{Epoch: w.term.Epoch, Number: w.synced}).Entries
	return slices.DeleteFunc(names, func(name string) bool {
		return !proxied(w.Config, name) || w.term.Barrier.OnQuorum(name, entries[name].Position)
	}), number
}

// awaitQuorum waits until the window's commits are on a quorum. It does not wait for a stuck database, which would delay
// every page that overlaps one of its commits.
func (w pageWindow) awaitQuorum(ctx context.Context, unflushed []string) error {
	began := time.Now()
	for _, name := range unflushed {
		if !w.uncaptured(name) {
			continue
		}
		if err := w.awaitFlush(ctx, name, began); err != nil {
			return err
		}
	}
	names, number := w.lacking()
	lacking := len(names)
	names = slices.DeleteFunc(names, func(name string) bool { return w.term.Unconfirmed.Lag.Stuck(name, began) })
	if err := w.syncAll(ctx, names, began.Add(syncTimeout)); err != nil {
		return err
	}
	if len(names) < lacking {
		return errStuck
	}
	w.synced = number
	return w.checkTerm(w.term)
}
