package capture

import (
	"errors"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// noLock stands for the absence of a read lock.
const noLock = -1

// walHold holds one of SQLite's WAL read locks, without a read transaction, so that uncaptured frames stay in
// the WAL. It acquires each lock before releasing the previous one, so the WAL is never unprotected. It is
// guarded by Capture.sem.
//
// The effect depends on which lock is held:
//   - Locks 1 to 4 keep the WAL from restarting. Each has a read mark, the frame at which checkpoints must
//     stop. walHold prefers a lock whose mark is unused, so that every frame can be checkpointed.
//   - Lock 0 prevents checkpoints, and lets the WAL restart once.
type walHold struct {
	db        *sqlitedb.DB
	held      int  // index of the read lock, or noLock
	markInUse bool // the held lock's read mark is set to a frame, so checkpoints cannot copy beyond that frame

	// file is the change time and size of the database file. It is recorded when read lock 0 is acquired, and
	// again after a write that bypassed SQLite.
	file sqlitedb.Stamp
}

func newWALHold(db *sqlitedb.DB) *walHold { return &walHold{db: db, held: noLock} }

// mayRestart reports whether read lock 0 is held. That lock lets a fully checkpointed WAL restart, but blocks
// checkpoints. New frames therefore cannot be checkpointed, so the WAL cannot restart a second time.
func (h *walHold) mayRestart() bool { return h.held == 0 }

// isBest reports whether the held read lock is already the preferred one. The argument is true if the whole WAL
// has been checkpointed. In that case the preferred lock is lock 0, which lets the WAL restart. Otherwise it is
// any other lock that does not limit checkpoints.
func (h *walHold) isBest(copied bool) bool {
	return h.held != noLock && !h.markInUse && h.mayRestart() == copied
}

// preventRestart tries to hold one of read locks 1 to 4, which keep the WAL from restarting. It reports whether
// it holds such a lock afterwards. It prefers a lock whose read mark is unused, because such a lock does not
// limit checkpoints.
func (h *walHold) preventRestart() (bool, error) {
	if h.held > 0 && !h.markInUse {
		return true, nil
	}
	next, err := h.tryLock(func(i int) bool { _, used := h.db.Index().ReadMark(i); return !used })
	bound := false
	if next == noLock && err == nil && h.held <= 0 {
		// Each available read lock has its read mark set, and checkpoints must stop at the mark of a held lock.
		// Accept such a lock for now, and choose the highest-numbered one.
		//
		// A checkpoint clears the stale marks of unheld locks in ascending order, so it can clear a lower one
		// before it blocks on ours. A later call then switches to that lower lock, and the checkpoint
		// continues.
		next, err = h.tryLock(func(int) bool { return true })
		bound = true
	}
	if next == noLock || err != nil {
		return h.held > 0, err
	}
	last := h.held
	h.held, h.markInUse = next, bound
	return true, h.unlock(last)
}

// tryLock acquires the highest available read lock that the callback accepts, other than lock 0 and the one
// already held. It returns noLock if there is none. It asks the callback again after locking, because a lock's
// read mark can change until the lock is held.
func (h *walHold) tryLock(wanted func(int) bool) (int, error) {
	for i := sqlitefile.ReadLocks - 1; i > 0; i-- {
		if i == h.held || !wanted(i) {
			continue
		}
		ok, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(i), 1, false)
		if err != nil {
			return noLock, err
		}
		if ok && wanted(i) {
			return i, nil
		}
		if ok {
			if err := h.unlock(i); err != nil {
				return noLock, err
			}
		}
	}
	return noLock, nil
}

// allowRestart switches to SQLite's WAL read lock 0 and reports whether it holds that lock. Lock 0 lets the WAL
// restart but prevents further checkpoints, so new frames stay in the WAL until they are captured.
//
// The argument is the wal-index header of the last captured commit. The switch fails if the WAL has changed
// since that commit, if the WAL is not fully checkpointed, or if the lock is busy.
func (h *walHold) allowRestart(at sqlitefile.IndexHeader) (bool, error) {
	if h.mayRestart() {
		return true, nil
	}
	index := h.db.Index()
	if h.held == noLock || index.Backfill() != at.MaxFrame {
		return false, nil
	}
	// The checkpoint that copied the last frames may still hold lock 0 for a moment.
	ok, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(0), 1, false)
	if !ok || err != nil {
		return false, err
	}
	if now, ok := index.Header(); !ok || now != at || index.Backfill() != at.MaxFrame {
		return false, h.unlock(0)
	}
	last := h.held
	h.held, h.markInUse = 0, false
	h.file, err = h.db.Stamp()
	return true, errors.Join(err, h.unlock(last))
}

// unlock releases a read lock.
func (h *walHold) unlock(lock int) error {
	if lock == noLock {
		return nil
	}
	return sqlitefile.Unlock(h.db.Shm(), sqlitefile.LockRead(lock), 1)
}

// close releases the current read lock.
func (h *walHold) close() error {
	last := h.held
	h.held, h.markInUse = noLock, false
	return h.unlock(last)
}
