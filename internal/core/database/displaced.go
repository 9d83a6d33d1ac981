package database

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// handOverWithin is the default for [Session.HandOverWithin]: how long a primary that has lost its database
// file looks for a successor.
const handOverWithin = 15 * time.Second

// displaced reports whether err means that the database's files were replaced, removed, damaged or modified
// outside SQLite.
func displaced(err error) bool {
	return errors.Is(err, capture.ErrReplaced) || errors.Is(err, capture.ErrRewritten)
}

// handleDisplaced runs on the primary when a database file was replaced, removed, damaged or modified outside
// SQLite. The reason argument is the error that interrupted the capture of commits from the WAL.
//
// [reconcile.DecidePrimary] chooses how to recover, for example by stepping down. handleDisplaced returns nil
// if capture can resume.
func (r *Primary) handleDisplaced(ctx context.Context, c *capture.Capture, reason error) error {
	d := r.Database
	if errors.Is(reason, sqlitefile.ErrWALDiffers) {
		d.WALDamage.Note(d.File)
	}
	wrong, rewritten := errors.AsType[*capture.Rewritten](reason)
	switch reconcile.DecidePrimary(d.ObserveCaptureError(reason), r.Session.Sole()) {
	case reconcile.ReportDamage:
		d.ReportDamage(wrong.Pages)
		return c.Ignore(ctx, wrong.Pages)
	case reconcile.HandOver:
		return r.handOver(ctx, c, wrong)
	// The database's files were changed outside SQLite, but no other node can take over as primary. Accept
	// whatever they now contain. The errors returned here make [Primary.Run] reopen the database.
	case reconcile.Capture:
		d.NoteDisplaced()
		if rewritten {
			d.MarkOverwritten(ctx)
			return reason
		}
		if d.SoleWAL.Lost() {
			r.drainLostWAL(ctx, c)
			return errWALLost
		}
		return errors.Join(reason, d.AcceptReplacement(ctx))
	}
	// Something other than SQLite wrote to the file, so the latest commits may be corrupt. Step down without a
	// switchover, which would send those commits to another node.
	if rewritten {
		d.MarkOverwritten(ctx)
		return r.refuse(reason)
	}
	d.RemoveStaleWAL()
	if !d.File.AtPath() && r.abandoned(ctx) {
		return errAbandoned
	}
	// The database file or its WAL was removed or replaced, but this node still has the originals open. A
	// switchover must read the last commits from them. If they are damaged, step down immediately instead.
	if errors.Is(reason, sqlitefile.ErrWALDiffers) || d.File.Check() != nil {
		return r.refuse(reason)
	}
	return r.stepDown(ctx, c, r.refuse(reason))
}

// errAbandoned ends the replication of a database for which [Session.Abandoned] holds.
var errAbandoned = errors.New("the new database was removed before another node had it")

func (r *Primary) abandoned(ctx context.Context) bool {
	return r.Session.Abandoned != nil && r.Session.Abandoned(ctx, r.Database.Name)
}

// withdraw deletes an abandoned database, and waits for the node to stop this worker. If the deletion fails, the term
// must end as it does for any other removed file.
func (r *Primary) withdraw(ctx context.Context) error {
	d := r.Database
	if err := d.Close(ctx); err != nil {
		d.Logger.Debug("cannot close a removed database cleanly", "database", d.Name, "error", err)
	}
	d.Disowned.Store(true)
	if err := r.Session.Withdraw(d); err != nil {
		d.Disowned.Store(false)
		return r.refuse(errors.Join(errAbandoned, err))
	}
	<-ctx.Done()
	return errAbandoned
}

// errWALLost indicates that the database's -wal or -shm file was removed or damaged while this node is the only
// voter. No other node can take over, so this node restores the lost WAL's commits from its own transaction
// log.
var errWALLost = errors.New("the -wal or -shm file was removed or damaged; applications must reconnect")

// lostWALWait limits how long drainLostWAL waits for an application's write transaction to finish.
const lostWALWait = 2 * time.Second

// drainLostWAL tries to rescue the last commits after someone has deleted the -wal or -shm file, which this
// process still has open. It appends them to the transaction log and then makes the database read-only.
//
// If it fails, [dbfile.SoleWAL.Restore] later tries to save the unlogged commits in the quarantine
// directory.
func (r *Primary) drainLostWAL(ctx context.Context, c *capture.Capture) {
	d := r.Database
	d.Progress.SetState(api.StateRefused, errWALLost)
	if d.File.Check() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lostWALWait)
	defer cancel()
	lock, err := c.Drain(ctx)
	if err == nil {
		err = d.Replica().FenceHeld(ctx, lock)
	}
	if err != nil {
		d.Logger.Debug("cannot capture the last commits of a lost WAL", "database", d.Name, "error", err)
	}
}

// refuse sets the database's status to "refused", logs why another node must become primary, and returns an
// error that wraps [dbfile.ErrDisplaced].
func (r *Primary) refuse(reason error) error {
	d := r.Database
	err := fmt.Errorf("%w: %w", dbfile.ErrDisplaced, reason)
	d.Progress.SetState(api.StateRefused, err)
	d.Logger.Error("handing over the primary role because this node's file is no longer the database", "database", d.Name,
		"path", d.Path, "reason", reason)
	return err
}

// handOver tries a switchover because the database file has damaged pages. A node can repair its file only
// after it stops being primary.
//
// A repair is possible if the switchover succeeds, or if the local transaction log has those pages. handOver
// then returns an error to end this node's term. Otherwise this node stays primary and tolerates the damage.
func (r *Primary) handOver(ctx context.Context, c *capture.Capture, wrong *capture.Rewritten) error {
	d := r.Database
	// The capture of commits from the WAL stopped when it found damaged pages in the database file. Make it
	// ignore those pages, so that new commits still reach the followers during the switchover. The damage is
	// reported below.
	if err := c.Ignore(ctx, wrong.Pages); err != nil {
		return err
	}
	d.ReportDamage(wrong.Pages)
	failed := r.Session.HandOver(ctx)
	if failed == nil || d.InLog(wrong.Pages) {
		return errors.Join(r.refuse(wrong), d.Replica().NoteOdd())
	}
	d.Logger.Warn("no other node can take over as primary and repair this node's file", "database", d.Name, "error", failed)
	return nil
}

// stepDown tries a switchover because this node's database file was deleted or replaced. This node still has
// the old WAL open, so it can read the last commits and send them to its successor.
//
// stepDown gives up after a timeout, or if those commits may be corrupt. It then returns err with details
// added, and the caller must stop acting as primary.
func (r *Primary) stepDown(ctx context.Context, c *capture.Capture, err error) error {
	d, retry := r.Database, backoff.Backoff{}
	for began := time.Now(); ctx.Err() == nil; retry.Wait(ctx) {
		failed := r.Session.HandOver(ctx)
		if failed == nil {
			break
		}
		// Read any new commits from the WAL, which also checks the database file. If something other than
		// SQLite wrote to the file, give up: the commits may be corrupt and must not reach another node.
		switch _, ferr := c.Flush(ctx); {
		case errors.Is(ferr, capture.ErrRewritten):
			return errors.Join(err, ferr, d.Replica().NoteOdd())
		// The database file was replaced, so the commits not yet read from the WAL may be corrupt. Abandon the
		// switchover, which would pass them to another node.
		case errors.Is(ferr, capture.ErrReplaced):
			return errors.Join(err, ferr)
		}
		if time.Since(began) > cmp.Or(r.Session.HandOverWithin, handOverWithin) {
			// No other node became primary in time. Applications may still be writing to the deleted or
			// replaced database file. Append that file's last commits to the transaction log. Then make the
			// file read-only, so that further writes fail instead of being lost.
			if lock, lerr := c.Drain(ctx); lerr != nil || d.Replica().FenceHeld(ctx, lock) != nil {
				d.Logger.Warn("an application may still be writing to the deleted database file", "database", d.Name,
					"path", d.Path)
			}
			return fmt.Errorf("%w; no other node could take over: %w", err, failed)
		}
		d.Logger.Warn("no other node can take over yet", "database", d.Name, "error", failed, "retry_in", retry.Peek())
	}
	return context.Cause(ctx)
}

// errNowSole restarts the capture of a file with unexplained pages, so that the only voter logs them.
var errNowSole = errors.New("this node has become the only voter, so its file overrides its log")

// unexplainedRetry is how often a primary with unexplained pages looks for a successor.
const unexplainedRetry = 500 * time.Millisecond

// run is like c.Run. While the file has unexplained pages, it also tries to hand over the primary role, so that
// the file can be quarantined and repaired.
func (r *Primary) run(ctx context.Context, c *capture.Capture) error {
	if !r.Database.Unexplained() {
		return c.Run(ctx)
	}
	r.Database.Progress.SetState(api.StatePrimary, dbfile.ErrUnexplained)
	running, stop := context.WithCancelCause(ctx)
	var retries sync.WaitGroup
	defer retries.Wait()
	defer stop(nil)
	retries.Go(func() {
		for backoff.Sleep(running, unexplainedRetry) {
			if r.Session.Sole() {
				stop(errNowSole)
			} else if err := r.Session.HandOver(running); err != nil {
				r.Database.Logger.Debug("no other node can take over yet", "database", r.Database.Name, "error", err)
			}
		}
	})
	err := c.Run(running)
	if cause := context.Cause(running); errors.Is(cause, errNowSole) {
		return cause
	}
	return err
}
