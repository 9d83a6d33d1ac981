package apply

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Revoke keeps writers out without committing the fence mark to page 1. It waits for an open write
// transaction until ctx is done, and then revokes the wal-index (see [sqlitefile.RevokeIndex]). Afterwards
// the Replica is not fenced and holds no lock. Pages can still be read, but the files must be treated as
// replaced. If the index cannot be written, Revoke returns an error and holds the write lock until the next
// attempt or Close.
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

// revokeInsteadLocked locks writers out by revoking the wal-index. cause is the error that prevented
// committing the fence mark. The returned error wraps cause and, if the revocation succeeded,
// [sqlitefile.ErrRevoked].
func (r *Replica) revokeInsteadLocked(ctx context.Context, cause error) error {
	if err := r.revokeLocked(ctx); err != nil {
		return errors.Join(cause, err)
	}
	if errors.Is(cause, sqlitefile.ErrRevoked) {
		return cause
	}
	return fmt.Errorf("%w; %w", cause, sqlitefile.ErrRevoked)
}

// Check is like [sqlitedb.DB.Check], but also returns an error if the wal-index header is invalid while this
// Replica holds the write lock. Readers cannot recover the index then, because recovery needs that lock.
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

// diskError reports whether the operating system rejected a read or write, for example because the disk is
// full. The files are intact after such an error, so Fence keeps the write lock for a retry instead of
// revoking the wal-index, which would lock out readers too.
func diskError(err error) bool {
	_, is := errors.AsType[syscall.Errno](err)
	return is
}
