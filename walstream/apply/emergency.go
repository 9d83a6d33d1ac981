package apply

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// EmergencyFence closes a database to writers for somebody who follows nobody: the guard
// of a node that can't do it itself any more. It knows nothing of logs and
// positions. One goroutine uses it at a time.
//
//	Open ─▶ TryHold, Hold ─▶ Fence ─▶ Close
//	            └─ Release
//
// Nobody can write from the moment at which the write lock is taken. So what
// takes time comes before, where there is time, or after: once it is open, one
// system call closes the database, and another opens it again.
type EmergencyFence struct {
	path  string
	db    *sqlitedb.DB // nil: not open
	w     *sqlitefile.Writer
	holds bool // the write lock, outside of w

	former  []*os.File        // -shm files of replaced databases that other processes still used; opened without locks
	lockout *sqlitedb.Lockout // of a file at the path that SQLite cannot open; nil: none
}

// NewEmergencyFence returns one that has nothing open. This process has nothing open of
// the database.
func NewEmergencyFence(path string) *EmergencyFence { return &EmergencyFence{path: path} }

// Open makes everything ready, anew if the file is another one by now. It
// changes nothing, and is in nobody's way, but that nobody can take the database
// out of WAL mode or delete its WAL any more.
func (e *EmergencyFence) Open(ctx context.Context) error {
	if err := e.open(ctx); err != nil {
		return fmt.Errorf("make ready to fence %s: %w", e.path, err)
	}
	return nil
}

// Stale tells whether what is open is another file by now: Open would open it
// anew.
func (e *EmergencyFence) Stale() bool {
	if e.db == nil {
		return false
	}
	replaced, _ := e.db.Replaced() // also if there is none
	return replaced
}

// TryHold takes the write lock and keeps it. It returns false if somebody else
// has it, or nothing is open. It never waits.
func (e *EmergencyFence) TryHold() (bool, error) {
	if e.db == nil || e.holds {
		return e.holds, nil
	}
	var err error
	e.holds, err = sqlitefile.TryLock(e.db.Shm(), sqlitefile.LockWrite, 1, true)
	if err != nil {
		return false, fmt.Errorf("keep writers out of %s: %w", e.path, err)
	}
	return e.holds, nil
}

// Hold is TryHold that opens what is not open, and waits in the queue for the
// write lock until ctx ends.
func (e *EmergencyFence) Hold(ctx context.Context) error {
	err := e.open(ctx)
	if err == nil && !e.holds {
		err = sqlitefile.Lock(ctx, e.db.Shm(), sqlitefile.LockWrite, 1, true)
		e.holds = err == nil
	}
	if err != nil {
		return fmt.Errorf("keep writers out of %s: %w", e.path, err)
	}
	return nil
}

// Release gives the write lock up, if it is held.
func (e *EmergencyFence) Release() error {
	if !e.holds {
		return nil
	}
	e.holds = false
	if err := sqlitefile.Unlock(e.db.Shm(), sqlitefile.LockWrite, 1); err != nil {
		return fmt.Errorf("let writers into %s: %w", e.path, err)
	}
	return nil
}

// Fence puts the mark on page 1, durable on return: it waits for a transaction
// that is being written until ctx ends, unless the write lock is held already. In
// the end that is given up. The database stays open, which keeps its WAL from
// being deleted by whoever closes it last. Connections to files that were removed
// or replaced since Open are locked out as well.
//
// If the mark cannot be committed, Fence returns an error, keeps writers out until Close all the
// same, and may be retried. On a full disk it keeps the write lock. If the files are in no state
// to take a commit, it revokes their wal-index, and the error wraps [sqlitefile.ErrRevoked]. A
// missing file is an error that wraps a [*sqlitedb.Refusal].
func (e *EmergencyFence) Fence(ctx context.Context) error {
	if err := e.fence(ctx); err != nil {
		return fmt.Errorf("fence %s: %w", e.path, err)
	}
	return nil
}

func (e *EmergencyFence) fence(ctx context.Context) error {
	if e.Stale() { // before open releases the write lock
		if err := revokeIndex(ctx, e.db.Shm()); err != nil {
			return err
		}
	}
	opened := e.open(ctx)
	if err := e.revokeFormer(ctx); err != nil {
		return err
	}
	if opened != nil {
		return e.lockOut(ctx, opened)
	}
	err := e.acquire(ctx)
	if err != nil && ctx.Err() != nil {
		return err
	}
	if err == nil {
		e.holds = false // w has it now, through the same descriptor
		err = e.db.Check()
	}
	if err != nil {
		return e.revoke(ctx, err)
	}
	if err = writeMark(e.w, make([]byte, e.db.PageSize()), sqlitefile.MarkFenced); err == nil {
		err = e.w.SyncWAL()
	}
	switch {
	case err == nil:
		return e.w.Release()
	case diskError(err):
		return fmt.Errorf("write mark: %w", err)
	}
	return e.revoke(ctx, err)
}

// revoke revokes the wal-index of the open database because cause prevents the mark from being committed. It releases
// the write lock afterwards, since the node needs that lock to repair the database.
func (e *EmergencyFence) revoke(ctx context.Context, cause error) error {
	if err := revokeIndex(ctx, e.db.Shm()); err != nil {
		return errors.Join(cause, err)
	}
	if !errors.Is(cause, sqlitefile.ErrRevoked) {
		cause = fmt.Errorf("%w; %w", cause, sqlitefile.ErrRevoked)
	}
	return errors.Join(cause, e.w.Release(), e.Release())
}

// revokeIndex revokes a wal-index under its write lock, which it releases only if it succeeds.
func revokeIndex(ctx context.Context, shm *os.File) (err error) {
	index, err := sqlitefile.MapIndex(shm)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, index.Close()) }()
	if err := sqlitefile.Lock(ctx, shm, sqlitefile.LockWrite, 1, true); err != nil {
		return err
	}
	if err := sqlitefile.RevokeIndex(shm, index); err != nil {
		return err
	}
	return sqlitefile.Unlock(shm, sqlitefile.LockWrite, 1)
}

// revokeFormer locks out the connections that still use files which have been removed or replaced.
func (e *EmergencyFence) revokeFormer(ctx context.Context) error {
	for len(e.former) > 0 {
		shm := e.former[0]
		if e.db != nil && sameFile(shm, e.db.Shm()) {
			shm = e.db.Shm() // which may hold the write lock
		}
		if err := revokeIndex(ctx, shm); err != nil {
			return err
		}
		_ = e.former[0].Close() // shared memory: there is nothing to flush
		e.former = e.former[1:]
	}
	return nil
}

func sameFile(a, b *os.File) bool {
	sa, errA := a.Stat()
	sb, errB := b.Stat()
	return errA == nil && errB == nil && os.SameFile(sa, sb)
}

// lockOut keeps writers out of the file at the path, which could not be opened as a database because of cause.
func (e *EmergencyFence) lockOut(ctx context.Context, cause error) (err error) {
	switch sqlitedb.Refused(cause) {
	case "", sqlitedb.NotFound, sqlitedb.NotRegular, sqlitedb.Exclusive:
		return cause
	}
	if Held(e.path) {
		return nil // the placeholder is read-only
	}
	if e.lockout == nil || !e.lockout.Effective() {
		if err := e.endLockout(); err != nil {
			return err
		}
		if e.lockout, err = sqlitedb.LockOut(ctx, e.path, false); err != nil {
			return errors.Join(cause, err)
		}
	}
	return fmt.Errorf("%w; %w", cause, sqlitefile.ErrRevoked)
}

func (e *EmergencyFence) endLockout() error {
	lockout := e.lockout
	if e.lockout = nil; lockout == nil {
		return nil
	}
	return lockout.Close()
}

// open opens the database anew if its file is another one by now.
func (e *EmergencyFence) open(ctx context.Context) (err error) {
	if e.db != nil {
		if replaced, _ := e.db.Replaced(); !replaced {
			return nil
		}
		if err := e.retire(); err != nil {
			return err
		}
	}
	e.former = slices.DeleteFunc(e.former, func(shm *os.File) bool {
		_, used, err := sqlitefile.Holder(shm, sqlitefile.LockDMS)
		return err == nil && !used && shm.Close() == nil
	})
	if e.db, err = sqlitedb.Open(ctx, e.path, sqlitedb.Options{}); err != nil {
		return err
	}
	e.w = sqlitefile.NewWriter(e.db.Files())
	return nil
}

// retire closes a database that was replaced. It keeps a descriptor of the -shm file, which may have no name any more:
// applications can continue to commit through it.
func (e *EmergencyFence) retire() error {
	shm, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", e.db.Shm().Fd()), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	e.former = append(e.former, shm)
	return e.closeDB()
}

// acquire has the writer take the write lock, also over one that is held, which
// is not given up in between. A torn wal-index is recovered by SQLite, which
// takes it away for a moment.
func (e *EmergencyFence) acquire(ctx context.Context) error {
	for range 10 {
		err := e.w.Acquire(ctx)
		if err == nil {
			return nil
		}
		e.holds = false // the writer has given it up
		if !errors.Is(err, sqlitefile.ErrTornIndex) {
			return err
		}
		if err := e.db.Recover(ctx); err != nil {
			return err
		}
	}
	return sqlitefile.ErrTornIndex
}

// Close gives up the write lock, if it is held, and closes everything. It may be
// used again afterwards.
func (e *EmergencyFence) Close() error {
	err := errors.Join(e.closeDB(), e.endLockout())
	for _, shm := range e.former {
		err = errors.Join(err, shm.Close())
	}
	e.former = nil
	return err
}

func (e *EmergencyFence) closeDB() error {
	if e.db == nil {
		return nil
	}
	err := errors.Join(e.Release(), e.w.Release(), e.db.Close())
	e.db, e.w = nil, nil
	return err
}
