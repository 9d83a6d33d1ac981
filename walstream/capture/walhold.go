package capture

import (
	"errors"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// noLock stands for the absence of a read lock.
const noLock = -1

// walHold pins the WAL with one of SQLite's read locks, without a read transaction. It acquires each lock
// before releasing the previous one, so the WAL is never unprotected. It is guarded by Capture.sem.
//
//	lock 1 to 4, mark unused   the WAL cannot restart; every frame can be checkpointed
//	lock 0                     nothing can be checkpointed; the WAL may restart once
type walHold struct {
	db        *sqlitedb.DB
	held      int  // index of the read lock, or noLock
	markInUse bool // the held lock's read mark is set to a frame, so checkpoints cannot copy beyond that frame

	// change time and size of the database file, recorded when read lock 0 is acquired and after an external
	// write
	file sqlitedb.Stamp
}

func newWALHold(db *sqlitedb.DB) *walHold { return &walHold{db: db, held: noLock} }

// mayRestart reports whether read lock 0 is held. That lock allows a WAL restart but blocks checkpoints, so a
// second restart is impossible.
func (h *walHold) mayRestart() bool { return h.held == 0 }

// isBest reports whether the current read lock needs no switch. The argument copied is true if the whole
// WAL has been checkpointed; lock 0 is best then, and otherwise a lock with an unused read mark.
func (h *walHold) isBest(copied bool) bool {
	return h.held != noLock && !h.markInUse && h.mayRestart() == copied
}

// preventRestart makes sure that the held read lock keeps the WAL from restarting, and switches locks if
// necessary. It prefers a lock whose read mark is unused, which does not limit checkpoints. It returns
// false if it neither holds nor can acquire one of locks 1 to 4.
func (h *walHold) preventRestart() (bool, error) {
	if h.held > 0 && !h.markInUse {
		return true, nil
	}
	next, err := h.tryLock(func(i int) bool { _, used := h.db.Index().ReadMark(i); return !used })
	bound := false
	if next == noLock && err == nil && h.held <= 0 {
		// Every available lock has a read mark in use, so share a reader's lock, although that limits
		// checkpoints. Take the highest lock. A checkpoint resets stale marks to unused in ascending order, so
		// it frees a lower lock before it blocks on ours. A later call switches to the freed lock, and the
		// checkpoint continues.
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

// tryLock acquires the highest available read lock other than 0 for which the function wanted returns true,
// or returns noLock. It calls wanted again after locking, because the lock's read mark can change until
// then.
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

// allowRestart switches to read lock 0, which lets the WAL restart but prevents further checkpoints. New
// frames then stay in the WAL until they are captured. The argument at is the last captured wal-index
// header. allowRestart returns false if the WAL has changed since then, is not fully checkpointed, or the
// lock is busy.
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
