package capture

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// noLock stands for the absence of a read lock.
const noLock = -1

// noLimit is the read mark "unused", which lets checkpoints copy every frame.
const noLimit = math.MaxUint32

// readMarksOffset is the offset of SQLite's array aReadMark in the -shm file.
const readMarksOffset = 100

// walHold holds one of SQLite's WAL read locks, so that frames are not overwritten before they are captured. It
// never releases one lock before it has the next. It is guarded by Capture.sem. The lock determines what SQLite
// may do:
//
//   - Read locks 1 to 4 prevent a WAL restart. Checkpoints can copy every frame, unless the lock has a read
//     mark, which is a frame limit.
//   - Read lock 0 allows a WAL restart, but blocks checkpoints.
//
// Under read lock 0, the WAL can restart only once, because a second restart would first need a checkpoint. The
// new frames therefore cannot be overwritten.
type walHold struct {
	db   *sqlitedb.DB
	held int // index of the read lock, or noLock
	// pinned is the salt of the WAL for which read lock 0 was last given up before its commits were shipped.
	pinned *sqlitefile.Salt
	// strict is set while checkpoints must not pass the limit, even if that needs a reader's older mark.
	strict bool

	// file holds the database file's change time and size, as last observed while our read lock blocked
	// checkpoints. As long as checkpoints stay blocked, a different time or size means that a program has
	// bypassed SQLite.
	file sqlitedb.Stamp
}

func newWALHold(db *sqlitedb.DB) *walHold { return &walHold{db: db, held: noLock} }

// mayRestart reports whether h holds WAL read lock 0. That lock lets SQLite restart the WAL, but blocks
// checkpoints.
func (h *walHold) mayRestart() bool { return h.held == 0 }

// explains reports whether the hold's locks have allowed a restart that led to the WAL with the given salt.
func (h *walHold) explains(salt sqlitefile.Salt) bool {
	return h.mayRestart() || h.pinned != nil && *h.pinned == salt
}

// isBest reports whether h already holds the best WAL read lock. That is read lock 0 if the WAL is fully checkpointed,
// because it lets the WAL restart. Otherwise it is one of locks 1 to 4 whose mark is limit.
func (h *walHold) isBest(copied bool, limit uint32) bool {
	if copied {
		return h.mayRestart()
	}
	return h.held > 0 && h.mark(h.held) == limit
}

func (h *walHold) mark(lock int) uint32 {
	mark, _ := h.db.Index().ReadMark(lock)
	return mark
}

// setMark sets the mark of a read lock that h holds exclusively. The write need not be atomic: a reader checks the mark
// again once it has the lock, and the mark protects no reader from a checkpoint meanwhile.
func (h *walHold) setMark(lock int, mark uint32) error {
	_, err := h.db.Shm().WriteAt(binary.NativeEndian.AppendUint32(nil, mark), readMarksOffset+4*int64(lock))
	return err
}

// locked reports whether a lock of the wal-index is held other than through the DB's own descriptor.
func (h *walHold) locked(lock int64) bool {
	_, held, _ := sqlitefile.Holder(h.db.Shm(), lock)
	return held
}

// preventRestart tries to hold one of read locks 1 to 4, which keep the WAL from restarting. It reports whether
// it holds such a lock afterwards. It prefers a lock whose mark is limit.
//
// It moves to another lock instead of changing the mark of its own, because a blocking checkpoint that has seen the
// old mark waits until that lock is free.
func (h *walHold) preventRestart(limit uint32) (bool, error) {
	if h.isBest(false, limit) {
		return true, nil
	}
	next, err := h.tryLock(func(i int) bool { return h.mark(i) == limit })
	if next == noLock && err == nil {
		next, err = h.claimLock(limit)
	}
	if next == noLock && err == nil && (h.held <= 0 || h.strict && h.mark(h.held) > limit) {
		// Every available read lock has a read mark, which limits checkpoints. Take the highest-numbered lock
		// for now.
		//
		// A checkpoint visits the locks in ascending order and resets the outdated marks of free locks. It thus
		// resets the lower locks before it waits for ours. A later call can switch to one of those, which lets
		// the checkpoint continue.
		next, err = h.tryLock(func(i int) bool { return h.mark(i) <= limit })
	}
	if next == noLock || err != nil {
		return h.held > 0, err
	}
	last := h.held
	h.held = next
	return true, h.unlock(last)
}

// claimLock acquires an additional read lock that nobody uses, and sets its mark. It returns noLock if there is none.
// It leaves lock 1 alone, because clients that cannot write to the -shm file depend on that lock's mark.
func (h *walHold) claimLock(mark uint32) (int, error) {
	for i := sqlitefile.ReadLocks - 1; i > 1; i-- {
		if i == h.held {
			continue
		}
		if ok, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(i), 1, true); err != nil {
			return noLock, err
		} else if !ok {
			continue
		}
		// Any mark is safe, so a failed write, as on a full disk, must not stop capture.
		if h.setMark(i, mark) != nil {
			return noLock, h.unlock(i)
		}
		if _, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(i), 1, false); err != nil {
			return noLock, errors.Join(err, h.unlock(i))
		}
		return i, nil
	}
	return noLock, nil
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

// allowRestart switches from the current read lock to SQLite's read lock 0, the only read lock that lets the
// WAL restart. It reports whether it holds that lock afterwards.
//
// The caller passes the wal-index header as of the last commit that it has read. allowRestart does not switch
// locks if the WAL has newer commits or is not fully checkpointed.
func (h *walHold) allowRestart(at sqlitefile.IndexHeader) (bool, error) {
	if h.mayRestart() {
		return true, nil
	}
	index := h.db.Index()
	if h.held == noLock || index.Backfill() != at.MaxFrame {
		return false, nil
	}
	// The checkpoint that just copied the last frame may still hold read lock 0 exclusively. In that case, keep
	// the current lock and return false, so that the caller can retry.
	ok, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(0), 1, false)
	if !ok || err != nil {
		return false, err
	}
	if now, ok := index.Header(); !ok || now != at || index.Backfill() != at.MaxFrame {
		return false, h.unlock(0)
	}
	last := h.held
	h.held = 0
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
	h.held = noLock
	return h.unlock(last)
}
