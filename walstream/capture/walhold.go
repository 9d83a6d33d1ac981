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
	db   *sqlitedb.DB
	held int // index of the read lock, or noLock
	// markInUse is true if the held read lock limits checkpoints. They must then stop at the WAL frame that
	// SQLite has recorded for that lock, called its read mark.
	markInUse bool

	// The file field is the baseline for detecting writes that bypass SQLite. It holds the database file's
	// change time and size from when WAL read lock 0 was acquired. That lock blocks checkpoints, so any later
	// change is such a write. The baseline is renewed after each detected write.
	file sqlitedb.Stamp
}

func newWALHold(db *sqlitedb.DB) *walHold { return &walHold{db: db, held: noLock} }

// mayRestart reports whether SQLite is allowed to restart the WAL, which is the case while h holds WAL read
// lock 0.
//
// The lock allows only one restart. Another restart would need a checkpoint of the new frames, and lock 0
// blocks checkpoints.
func (h *walHold) mayRestart() bool { return h.held == 0 }

// isBest reports whether h already holds the right WAL read lock. The caller passes true if the WAL is fully
// checkpointed.
//
// A fully checkpointed WAL calls for lock 0, which lets the WAL restart. Otherwise the right lock is one that
// lets a checkpoint copy every frame.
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
		// Every available read lock has a read mark: a WAL frame at which checkpoints must stop while the lock
		// is held. Accept that limit for now, and take the highest-numbered lock.
		//
		// The number matters because a checkpoint visits the locks in ascending order, and clears the stale
		// marks of those that are free. It can thus clear a lower lock's mark before it reaches our lock and
		// waits. The next call switches to that lower lock, and the checkpoint continues.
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

// tryLock acquires an additional WAL read lock and returns its number, or noLock if none is suitable. It tries
// locks 4 down to 1, and the callback decides which of them are suitable. A lock's state can change until the
// lock is held, so tryLock asks the callback again after acquiring it.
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
	// A checkpoint holds WAL read lock 0 exclusively while it copies frames. It may not have released the lock
	// yet, so this attempt can fail.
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
