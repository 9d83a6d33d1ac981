package capture

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const (
	// closedWait is how long a closed gate delays new transactions while it waits for the open ones to end.
	closedWait = 25 * time.Millisecond
	// armedWait is how long a gate waits for a commit before capture attends to its other checks.
	armedWait = 5 * time.Second
	// unshippedWait replaces armedWait if a commit has arrived since the last poll, and is waiting to be shipped.
	unshippedWait = 50 * time.Millisecond
	// slowestGatePoll is the longest time that a commit closes the gate unnoticed.
	slowestGatePoll = 2 * time.Millisecond
)

// A gate lets the next commit start a pause, so that capture need not find a gap between two transactions.
//
// A new transaction uses the read lock with the highest mark that does not exceed MaxFrame, unless it can set a better
// mark on a free lock (walTryBeginRead in wal.c). An armed gate holds one lock exclusively, with the mark MaxFrame+1,
// and all others shared, so that their marks stay as they are. SQLite ignores the gate's mark until the next commit.
// From then on the gate is closed: its mark is the best one, so new transactions retry until they get its lock.
//
// The mark is harmless if the process dies. It is ignored while it exceeds MaxFrame, and is then an ordinary outdated
// mark, which the next reader, checkpoint or restart replaces.
type gate struct {
	hold *walHold
	lock int
	at   sqlitefile.IndexHeader // the header that the next commit replaces
}

// pauseAtCommit starts a pause as soon as no transaction is open, at the latest after the next commit. No transaction
// waits before that commit, and until then pauseAtCommit gives up if interrupted returns true.
//
// If there is no pause, again reports that readers were not the cause, so that the caller can retry without a backoff.
func (h *walHold) pauseAtCommit(ctx context.Context, interrupted func() bool) (p *pause, again bool, err error) {
	alarm := newAlarm(longestPause)
	g := gate{hold: h, lock: noLock}
	own := h.mark(max(h.held, 1))
	var write *sqlitedb.WriteLock
	if again, err = g.arm(); g.lock != noLock && err == nil {
		write, again, err = g.await(ctx, interrupted, alarm)
	}
	if g.lock != noLock {
		if g.lock != h.held {
			own = noLimit
		}
		_ = h.setMark(g.lock, own) // The old mark is harmless, as after a crash.
	}
	if write != nil {
		return h.begin(write, alarm), false, nil
	}
	defer alarm.close()
	return nil, again, errors.Join(err, h.downgrade(0))
}

// arm takes the gate's locks and sets its mark. It leaves g.lock unset if that is not possible.
func (g *gate) arm() (again bool, err error) {
	h := g.hold
	// Read lock 0 keeps the commit's automatic checkpoint from copying, for which readers would have to wait.
	if ok, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(0), sqlitefile.ReadLocks, false); !ok || err != nil {
		return true, err
	}
	// Transactions need a valid mark until the gate closes. SQLite keeps one on lock 1, so the gate never uses that lock.
	at, ok := h.db.Index().Header()
	if mark, _ := h.db.Index().ReadMark(1); !ok || mark > at.MaxFrame {
		return false, nil
	}
	for i := sqlitefile.ReadLocks - 1; i > 1; i-- {
		if ok, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(i), 1, true); err != nil {
			return false, err
		} else if ok {
			if h.setMark(i, at.MaxFrame+1) == nil { // A full disk must not stop capture.
				g.lock, g.at = i, at
			}
			break
		}
	}
	return false, nil
}

// await polls an armed gate until it holds every lock, or must be opened.
func (g *gate) await(ctx context.Context, interrupted func() bool, alarm *alarm) (_ *sqlitedb.WriteLock, again bool, err error) {
	h, start := g.hold, time.Now()
	// The open transactions have closedWait to end, counted from the commit or from the last sight of a writer.
	closed, since := false, start
	for ctx.Err() == nil {
		alarm.reset(longestPause)
		writing := h.locked(sqlitefile.LockWrite)
		if !writing {
			if ok, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(0), sqlitefile.ReadLocks, true); err != nil {
				return nil, false, err
			} else if ok {
				write, err := h.db.TryLockWrite() // tryPause explains how this can fail.
				return write, write == nil, err
			}
		}
		if !closed {
			// A blocking checkpoint holds the write lock too, but waits for the gate's locks instead of committing.
			blocking := writing && h.locked(sqlitefile.LockCheckpoint)
			now, ok := h.db.Index().Header()
			if closed = !ok || now != g.at; closed || writing {
				since = time.Now()
			}
			if !closed && (blocking || interrupted() || time.Since(start) > armedWait) {
				return nil, true, nil
			}
		}
		if time.Since(since) > closedWait {
			break
		}
		nap(min(max(time.Since(start)/16, pauseRetry), slowestGatePoll))
	}
	return nil, false, nil
}
