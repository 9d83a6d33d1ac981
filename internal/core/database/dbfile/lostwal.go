package dbfile

// This file recovers the database of a single voter whose WAL or wal-index was removed or damaged.

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

var (
	// ErrRescueWaits means that the database must stay open, because closing it would destroy commits.
	ErrRescueWaits = errors.New("the -wal file was removed, and the disk has no room to save its commits; " +
		"stop the application, not lsnode, which still has that file open; if this error remains, free some disk space")
	// ErrWALAbandoned means that the node has stopped without recovering the commits of a lost WAL.
	ErrWALAbandoned = errors.New("the commits in the removed or damaged -wal file could not be saved; " +
		"start lsnode, and run the rollback command that lsnode status shows")
)

// Lost reports whether an open, replicated database has lost its WAL or wal-index while its main file is
// still in place and not empty.
func (s *SoleWAL) Lost() bool {
	d := s.d
	files, _ := d.health()
	return d.IsOpen() && d.History.exists() && files == reconcile.BrokenWAL && !d.File.Emptied()
}

// Removed is like Lost, but only for a file that has left its path while this node had it open. It stays true while
// the rescue waits for disk space, even if the main file is replaced.
func (s *SoleWAL) Removed() bool {
	d := s.d
	if !d.IsOpen() {
		return false
	}
	removed, _ := d.File.Replaced()
	return removed && (d.unusable != nil && d.unusable.rescue != nil || s.Lost())
}

// Restore recovers from a lost WAL on the cluster's only voter. The caller must have stopped reading the
// WAL. The steps are:
//   - Lock out existing connections. Applications must reconnect.
//   - Restore the missing commits from the open WAL if it is intact, and otherwise from the transaction log. This
//     step is skipped if the main database file appears to have changed too, because an operator may have put a
//     backup in place. It is unnecessary if only checkpointed frames were lost.
//   - Make the database writable again, if the callback confirms that this node may still act as primary.
//
// After [ErrRescueWaits], the caller must leave the database open and call Restore again.
func (s *SoleWAL) Restore(ctx context.Context, valid func() bool) error {
	return walRecovery{d: s.d}.run(ctx, valid)
}

// RestoreAtStop is the last attempt of a stopping node for which [SoleWAL.Removed] holds. Without disk space
// for the open WAL's pages, it resorts to the log. If that fails too, the next start warns.
func (s *SoleWAL) RestoreAtStop(ctx context.Context) error {
	d := s.d
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout) // limits the wait for a write transaction
	defer cancel()
	err := walRecovery{d: d, final: true}.run(ctx, func() bool { return true })
	if err != nil && (d.state.get().Finding == reconcile.LostWAL || s.Lost()) {
		err = errors.Join(ErrWALAbandoned, err, d.Close(context.WithoutCancel(ctx)), s.stamps.recordLost(d.Path, d.TXLog.Last(d.Name)))
	}
	if err != nil {
		return fmt.Errorf("recover %s: %w", d.Path, err)
	}
	return nil
}

// walRecovery is one attempt to recover from a lost WAL.
type walRecovery struct {
	d     *Database
	final bool // no further attempt follows
}

func (r walRecovery) run(ctx context.Context, valid func() bool) error {
	d := r.d
	truncated := errors.Is(d.File.Check(), sqlitefile.ErrWALDiffers)
	last := d.TXLog.Last(d.Name)
	lostEarlier := d.SoleWAL.lostSinceStop(last) // the open WAL cannot make up for that loss
	d.SoleWAL.beginRescue(last)
	if err := d.lockOut(ctx); err != nil {
		return err
	}
	// Complete the recovery even during a shutdown. Stopping halfway could leave the database read-only or
	// without its latest commits.
	ctx = context.WithoutCancel(ctx)
	outcome := r.salvage(ctx, truncated)
	if outcome == needsSpace {
		return ErrRescueWaits
	}
	if outcome != checkpointed {
		d.state.note(reconcile.LostWAL) // makes the status warn of lost commits
	} else if !lostEarlier {
		d.SoleWAL.forgetLoss()
	}
	var err error
	if outcome == needsLog || outcome == mainChanged {
		err = d.Close(ctx) // quarantines the commits that the log lacks
	} else {
		err = d.closeUnusable(ctx, nil)
	}
	if err != nil {
		return err
	}
	if err := d.Open(ctx, true); err != nil {
		return err
	}
	if outcome == needsLog {
		if err = r.repairFromLog(ctx); err == nil {
			d.state.note(reconcile.NoFinding)
			d.SoleWAL.forgetLoss()
		}
	}
	_, _, unfenceErr := d.Unfence(ctx, valid)
	return errors.Join(err, unfenceErr)
}

// salvage moves the open WAL's commits into the main file if possible. Clients must be locked out.
func (r walRecovery) salvage(ctx context.Context, truncated bool) salvage {
	d := r.d
	if d.unusable.rescue != nil {
		return r.rescue(ctx)
	}
	damaged := d.WALDamage.affects(d.File)
	if damaged && !truncated && d.AwaitReplacement(ctx) == nil { // a last checkpoint may have copied from a truncated WAL
		if outcome := salvageWAL(ctx, d.inspect, d.Logger); outcome != needsLog {
			return outcome
		}
	}
	main, err := d.File.Written()
	if err != nil || !r.onlyWALChanged(ctx, main, truncated || damaged) {
		return mainChanged
	}
	if truncated || damaged {
		return needsLog
	}
	d.unusable.rescue = newWALRescue(d.inspect, main, func() {
		defer d.LockContent()()
		d.awaitBorrowersLocked()
	})
	if d.unusable.rescue == nil {
		return needsLog
	}
	return r.rescue(ctx)
}

// rescue makes one attempt to copy the pages of a removed WAL.
func (r walRecovery) rescue(ctx context.Context) salvage {
	d, rescue := r.d, r.d.unusable.rescue
	switch err := rescue.try(r.final); {
	case err == nil && rescue.matchesLog:
		return checkpointed
	case errors.Is(err, errFilesChanged):
		_ = d.AwaitReplacement(ctx) // fails only if ctx is done
		return mainChanged
	case space.Full(err) && !r.final:
		return needsSpace
	case err != nil:
		d.Logger.Warn("cannot checkpoint the removed WAL; restoring its commits from the log", "database", d.Name, "error", err)
	}
	return needsLog
}

// onlyWALChanged is called after a WAL is lost, and reports whether the main database file is unchanged. An
// operator may be restoring a backup, so it watches the file for a while and then verifies the page checksums.
//
// A checkpoint from a truncated WAL can corrupt pages, so wrong checksums would not prove that an operator
// changed the file. After a truncation, onlyWALChanged therefore only checks that no process is writing to the
// file.
func (r walRecovery) onlyWALChanged(ctx context.Context, before sqlitedb.Written, truncated bool) bool {
	d := r.d
	placing := sqlitedb.NewPlacing(replaceTimeout, d.Path, d.Target()+"-wal")
	if d.pollPath(ctx, func() bool { return !d.File.AtPath() || placing.Ended() }) != nil {
		return false
	}
	if now, err := d.File.Written(); err != nil || now != before || !d.File.AtPath() {
		return false
	}
	if truncated {
		return true
	}
	d.File.StandStill()
	last, _ := d.TXLog.LastHeader(d.Name)
	wrong, err := capture.Below(ctx, d.File, last.WAL.Frame, d.Table, math.MaxUint32)
	return err == nil && len(wrong) == 0
}

// repairFromLog rebuilds the database from lsnode's transaction log after the cluster's only voter has lost
// SQLite's WAL. A file that matches no logged state may hold commits that the rebuild would erase. Such a file
// is first copied to the quarantine directory.
func (r walRecovery) repairFromLog(ctx context.Context) error {
	d := r.d
	if err := d.fenceWithin(ctx, replacedFenceTimeout); err != nil {
		return err
	}
	s := observation{last: d.TXLog.Last(d.Name)}
	if err := d.inspect.compareWithLog(ctx, &s); err != nil {
		return err
	}
	if s.commits > 0 {
		if _, _, err := d.inspect.diffFromLog(ctx); err != nil {
			return err
		}
		if err := d.quarantineSnapshot(ctx, s.last, &s); err != nil {
			return err
		}
	}
	return d.RepairFromLog(ctx)
}
