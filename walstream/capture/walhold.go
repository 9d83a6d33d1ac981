package capture

import (
	"errors"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// noLock stands for the absence of a read lock.
const none = -1

// walHold pins the WAL with one of SQLite's read locks, without a read transaction. It acquires each lock
// before releasing the previous one, so the WAL is never unprotected. It is guarded by Capture.sem.
//
//	lock 1 to 4, mark unused   the WAL cannot restart; every frame can be checkpointed
//	lock 0                     nothing can be checkpointed; the WAL may restart once
type walHold struct {
	db    *sqlitedb.DB
	held  int  // index of the read lock, or noLock
	bound bool // the lock's read mark is in use, so checkpoints stop there

	file sqlitedb.Stamp // stamp of the database file when lock 0 was acquired
}

func newWALHold(db *sqlitedb.DB) *walHold { return &walHold{db: db, held: none} }

// mayRestart reports whether read lock 0 is held, which lets the WAL restart once.
func (h *walHold) mayRestart() bool { return h.held == 0 }

// isBest reports whether the current lock is the most suitable one. copied specifies whether the whole WAL
// has been checkpointed.
func (h *walHold) isBest(copied bool) bool {
	return h.held != none && !h.bound && h.mayRestart() == copied
}

// preventRestart switches to a read lock that keeps the WAL from restarting. If none is available, it
// changes nothing and returns false.
func (h *walHold) keep() (bool, error) {
	if h.held > 0 && !h.bound {
		return true, nil
	}
	next, err := h.take(func(i int) bool { _, used := h.db.Index().ReadMark(i); return !used })
	bound := false
	if next == none && err == nil && h.held <= 0 {
		// All marks are in use, so share one, preferring the last. A checkpoint frees unneeded marks in ascending
		// order, so by the time it waits for ours, a better lock is available.
		next, err = h.take(func(int) bool { return true })
		bound = true
	}
	if next == none || err != nil {
		return h.held > 0, err
	}
	last := h.held
	h.held, h.bound = next, bound
	return true, h.end(last)
}

// tryLock acquires the highest available read lock other than 0 that satisfies wanted, or returns noLock.
// It rechecks wanted after locking, because the mark can change until the lock is held.
func (h *walHold) take(wanted func(int) bool) (int, error) {
	for i := sqlitefile.ReadLocks - 1; i > 0; i-- {
		if i == h.held || !wanted(i) {
			continue
		}
		ok, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(i), 1, false)
		if err != nil {
			return none, err
		}
		if ok && wanted(i) {
			return i, nil
		}
		if ok {
			if err := h.end(i); err != nil {
				return none, err
			}
		}
	}
	return none, nil
}

// allowRestart switches to read lock 0 if the WAL is still at the fully captured header at and is fully
// checkpointed. The WAL can then restart, but nothing more can be checkpointed, so new frames stay in the
// WAL until they are captured. It returns false if the switch is not possible now.
func (h *walHold) letRestart(at sqlitefile.IndexHeader) (bool, error) {
	if h.mayRestart() {
		return true, nil
	}
	index := h.db.Index()
	if h.held == none || index.Backfill() != at.MaxFrame {
		return false, nil
	}
	// The checkpoint that copied the last frames may still hold lock 0 for a moment.
	ok, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(0), 1, false)
	if !ok || err != nil {
		return false, err
	}
	if now, ok := index.Header(); !ok || now != at || index.Backfill() != at.MaxFrame {
		return false, h.end(0)
	}
	last := h.held
	h.held, h.bound = 0, false
	h.file, err = h.db.Stamp()
	return true, errors.Join(err, h.end(last))
}

// unlock releases a read lock.
func (h *walHold) end(lock int) error {
	if lock == none {
		return nil
	}
	return sqlitefile.Unlock(h.db.Shm(), sqlitefile.LockRead(lock), 1)
}

// close releases the current read lock.
func (h *walHold) close() error {
	last := h.held
	h.held, h.bound = none, false
	return h.end(last)
}
