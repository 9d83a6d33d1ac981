//go:build linux && cgo

package sqlitefile

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Restart resets the WAL so that the next transaction starts at its first frame. It also empties the -wal file
// if the file is larger than the given number of bytes.
//
// It waits for readers and checkpoints until ctx is done. It returns false if one is still in the way, or if
// the WAL is not fully checkpointed.
//
// The caller must hold the write lock, have synced the database file and have no transaction in progress. If it
// also holds all read locks exclusively, it keeps them.
func (w *Writer) Restart(ctx context.Context, keep int64) (done bool, err error) {
	if !w.held || w.dirty || len(w.pages) > 0 {
		return false, errors.New("restart WAL: write lock not held, or in a transaction")
	}
	if w.hdr.MaxFrame == 0 {
		return true, w.truncateWAL(keep) // a rolled-back transaction can leave a large file
	}
	// Take the checkpoint lock, so that no checkpoint is running while the WAL restarts. In older SQLite
	// versions, a running checkpoint could miss the restart and mistake the new frames for the old ones.
	if ok, err := lockWithin(ctx, w.f.Shm, LockCheckpoint, 1); err != nil || !ok {
		return false, err
	}
	defer func() { err = errors.Join(err, Unlock(w.f.Shm, LockCheckpoint, 1)) }()
	if w.f.Index.Backfill() != w.hdr.MaxFrame {
		return false, nil
	}
	keepLocks := lockedExclusively(w.f.Shm, LockRead(0), ReadLocks)
	if ok, err := lockWithin(ctx, w.f.Shm, LockRead(1), ReadLocks-1); err != nil || !ok {
		return false, err
	}
	if !keepLocks {
		defer func() { err = errors.Join(err, Unlock(w.f.Shm, LockRead(1), ReadLocks-1)) }()
	}
	h := w.hdr
	h.MaxFrame, h.Salt = 0, nextSalt(h.Salt)
	if err := w.f.Index.restart(h); err != nil {
		return false, err
	}
	w.hdr, w.synced = h, false
	w.reset()
	return true, w.truncateWAL(keep)
}

// lockedExclusively reports whether one exclusive OFD lock covers n bytes starting at off. Unlike [Holder], it also
// sees the locks of shm itself.
func lockedExclusively(shm *os.File, off, n int64) bool {
	lk := flock(off, n, false)
	return unix.FcntlFlock(shm.Fd(), unix.F_GETLK, &lk) == nil && lk.Type == unix.F_WRLCK && lk.Pid == -1 &&
		lk.Start <= off && lk.Start+lk.Len >= off+n
}

// lockWithin acquires an exclusive lock. It returns false if ctx is done first.
func lockWithin(ctx context.Context, shm *os.File, off, n int64) (bool, error) {
	err := Lock(ctx, shm, off, n, true)
	if err != nil && ctx.Err() != nil {
		return false, nil
	}
	return err == nil, err
}

// truncateWAL truncates the -wal file to zero if it is longer than the given number of bytes. The WAL must
// contain no committed frames.
func (w *Writer) truncateWAL(keep int64) error {
	st, err := w.f.Wal.Stat()
	if err != nil {
		return fmt.Errorf("cut WAL: %w", err)
	}
	if st.Size() <= keep {
		return nil
	}
	if err := unix.Ftruncate(int(w.f.Wal.Fd()), 0); err != nil {
		return fmt.Errorf("cut WAL: %w", err)
	}
	return nil
}

// nextSalt returns the salt for a restarted WAL: the first word is incremented and the second is random.
func nextSalt(s Salt) Salt {
	var b [4]byte
	_, _ = rand.Read(b[:]) // never fails
	return Salt{s[0] + 1, binary.BigEndian.Uint32(b[:])}
}
