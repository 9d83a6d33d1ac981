package apply

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Revoke locks all SQLite clients out by invalidating the wal-index (see [sqlitefile.RevokeIndex]). It does not
// write to the database. It first waits for the write lock, until ctx is done.
//
// On success, the Replica releases the lock. It can still read pages, but the caller must reopen the database
// for any other use. If the wal-index cannot be written, the Replica keeps the lock, so that writers stay
// blocked.
func (r *Replica) Revoke(ctx context.Context) error {
	r.apply.Lock()
	defer r.apply.Unlock()
	return r.revokeLocked(ctx)
}

func (r *Replica) revokeLocked(ctx context.Context) (err error) {
	if !r.files.Index.Revoked() {
		if r.apply.lock == nil {
			if r.apply.lock, err = r.c.DB.LockWrite(ctx); err != nil {
				return err
			}
		}
		if err := sqlitefile.RevokeIndex(r.files.Shm, r.files.Index); err != nil {
			return err
		}
	}
	r.apply.doubt = DoubtAll
	return r.releaseLocked()
}

// revokeInsteadLocked is the fallback when the database could not be made read-only. It locks SQLite clients
// out by invalidating the wal-index.
//
// It always returns the original error, joined with [sqlitefile.ErrRevoked] if the lockout succeeded.
func (r *Replica) revokeInsteadLocked(ctx context.Context, cause error) error {
	if err := r.revokeLocked(ctx); err != nil {
		return errors.Join(cause, err)
	}
	if errors.Is(cause, sqlitefile.ErrRevoked) {
		return cause
	}
	return fmt.Errorf("%w; %w", cause, sqlitefile.ErrRevoked)
}

// Check is like [sqlitedb.DB.Check], with one more error case: the wal-index header is invalid while this
// Replica holds the write lock. A reader normally repairs an invalid header, but needs the write lock to do so.
func (r *Replica) Check() error {
	r.apply.Lock()
	defer r.apply.Unlock()
	return r.checkFilesLocked()
}

func (r *Replica) checkFilesLocked() error {
	if _, ok := r.files.Index.Header(); !ok && r.apply.w.Held() {
		return sqlitefile.ErrTornIndex
	}
	return r.c.DB.Check()
}

// diskError reports whether err comes from a failed system call, such as a write to a full disk. Callers treat
// such an error as one that can be retried, and other errors as a sign of a damaged database.
func diskError(err error) bool {
	_, is := errors.AsType[syscall.Errno](err)
	return is
}
