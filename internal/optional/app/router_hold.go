package app

// This file decides whether the primary already knows that it could not confirm a write. The proxy then holds the write before
// the application gets it.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/node/api"
)

const (
	// overdueAfter is how long a quorum may lack a commit before new writes are held.
	overdueAfter = 3 * time.Second
	// hurryTime is how long one round of requests for overdue commits lasts. Held writes start the next one.
	hurryTime = 3 * time.Second
)

var (
	errNoQuorum           = errors.New("too few database hosts are reachable to store a commit on a majority")
	errReplicationStalled = errors.New("a majority lacks earlier commits, and makes no progress; lsnode status shows why")
)

// checkConfirmable implements [lifecycle.Supervisor.CheckConfirmable].
func (r *router) checkConfirmable(heldSince time.Time) error {
	term := r.Roles.Session()
	if term == nil {
		return nil
	}
	// A write that is already held waits only for the commits of that moment, so that later ones cannot prolong its hold.
	cutoff := heldSince
	if cutoff.IsZero() {
		cutoff = time.Now().Add(-overdueAfter)
	}
	overdue := r.unloggedBefore(cutoff)
	if !r.Cluster.SoleVoter() {
		lags := term.Unconfirmed.Lag.Select(func(l database.Lag) bool { return l.Refusal != nil || !l.Since.After(cutoff) })
		if err := r.checkLog(term, lags); err != nil {
			return err
		}
		alone := r.mayConfirmAlone(term)
		if !alone && term.Barrier.QuorumImpossible() {
			return errNoQuorum
		}
		for _, l := range lags {
			if l.Refusal != nil || !alone {
				overdue = append(overdue, l.Database)
			}
		}
	}
	return r.checkOverdue(term, overdue)
}

// checkOverdue returns an error if a write would wait for the earlier commits of one of the named databases.
func (r *router) checkOverdue(term *role.Session, names []string) error {
	var awaited []string
	for _, name := range names {
		if r.captured(name) != nil && !r.confirmsFiles(name) && !r.skips(term, name) {
			awaited = append(awaited, name)
		}
	}
	if len(awaited) == 0 {
		return nil
	}
	if r.hurrying.CompareAndSwap(false, true) {
		go func() {
			defer r.hurrying.Store(false)
			r.hurry(term, awaited)
		}()
	}
	if !r.advancing(term, awaited) {
		return errReplicationStalled
	}
	return fmt.Errorf("%w of %s", proxy.ErrQuorumBehind, awaited[0])
}

// checkLog returns an error if the log would refuse a new commit of any database. One commit that is too large for the disk
// affects only its own database.
func (r *router) checkLog(term *role.Session, lags []database.Lag) error {
	if err := term.LogFailure.Load(); err != nil {
		return fmt.Errorf("the transaction log cannot be written: %w", *err)
	}
	for _, l := range lags {
		if d := r.Databases.Known(l.Database); l.Refusal != nil && d != nil && d.Capture.Running() && !hasRoomLeft(l.Refusal) {
			return fmt.Errorf("the transaction log refuses commits: %w", l.Refusal)
		}
	}
	return nil
}

// hasRoomLeft reports whether a write has failed for lack of space on a volume that has room for smaller writes.
func hasRoomLeft(err error) bool {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok || !space.Full(err) {
		return false
	}
	free, _ := space.Free(filepath.Dir(failed.Path))
	return !api.Disk{FreeBytes: free}.Full()
}

// hurry asks the voters to store the logged commits of the named databases. A voting archive stores none unless it is asked.
// Unlike a sync, the request does not count as failed when its time is over.
func (r *router) hurry(term *role.Session, names []string) {
	ctx, cancel := context.WithTimeout(term.Ctx, hurryTime)
	defer cancel()
	defer r.Shared.Pacing.Waiting()() // The quorum may need a voter that is being repaired.
	var group errgroup.Group
	group.SetLimit(maxConcurrentSyncs)
	for _, name := range names {
		if last := r.Shared.TXLog.Last(name); last.Epoch == term.Epoch && ctx.Err() == nil {
			group.Go(func() error {
				_, err := term.Barrier.Wait(ctx, term.Ctx, name, last)
				return err
			})
		}
	}
	_ = group.Wait() // held writes observe the result
}
