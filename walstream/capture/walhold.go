package capture

import (
	"errors"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// noLock stands for the absence of a read lock.
const noLock = -1

// walHold holds one of SQLite's WAL read locks, so that frames are not overwritten before they are captured. It
// never releases one lock before it has the next. It is guarded by Capture.sem.
//
//	lock 1 to 4, mark unused   the WAL cannot restart; every frame can be checkpointed
//	lock 0                     nothing can be checkpointed; the WAL may restart once
//
// Frames written after that restart are safe, because a second restart would need a checkpoint.
type walHold struct {
	db   *sqlitedb.DB
	held int // index of the read lock, or noLock
	// markInUse is true if our WAL read lock has a read mark set. Checkpoints cannot copy frames beyond that
	// mark.
	markInUse bool

	// file is the database file's change time and size, as last observed while checkpoints were blocked. If
	// they change before checkpoints are unblocked, a program has bypassed SQLite.
	file sqlitedb.Stamp
}

func newWALHold(db *sqlitedb.DB) *walHold { return &walHold{db: db, held: noLock} }

// mayRestart reports whether h holds WAL read lock 0. That lock lets SQLite restart the WAL, but blocks
// checkpoints.
func (h *walHold) mayRestart() bool { return h.held == 0 }

// isBest reports whether h can keep its current WAL read lock. The argument says whether the WAL is fully
// checkpointed.
//
// If it is, the lock should allow a WAL restart. Otherwise it should allow a complete checkpoint.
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
		// Every available read lock would limit checkpoints, so take the highest-numbered one for now. A
		// checkpoint resets the free lower locks before it waits for ours. That gives us a lock to move to,
		// which unblocks the checkpoint.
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

// allowRestart trades the current read lock for WAL read lock 0, which lets the WAL restart. It reports whether
// it succeeded.
//
// The argument is the wal-index header of the last captured commit. The switch requires a fully checkpointed
// WAL that still ends at that commit.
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
