package sqlitedb

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// LockWrite waits until no one writes to the database, and keeps writers out.
// It is granted in the kernel's queue, also against writers that follow each
// other without a gap. Several users of one DB get it one after the other.
func (db *DB) LockWrite(ctx context.Context) (*WriteLock, error) {
	select {
	case db.writing <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("take the write lock of %s: %w", db.path, context.Cause(ctx))
	}
	if err := sqlitefile.Lock(ctx, db.shm, sqlitefile.LockWrite, 1, true); err != nil {
		<-db.writing
		return nil, fmt.Errorf("keep writers out of %s: %s%w", db.path, db.writer(), err)
	}
	return &WriteLock{db: db}, nil
}

// writer says who has the write lock, for messages; "" if that is not to be seen.
func (db *DB) writer() string {
	pid, held, err := sqlitefile.Holder(db.shm, sqlitefile.LockWrite)
	if err != nil || !held || pid <= 0 { // a lock of lsnode's own names no process
		return ""
	}
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if err != nil {
		return fmt.Sprintf("process %d keeps a write transaction open: ", pid)
	}
	return fmt.Sprintf("process %d (%s) keeps a write transaction open: ", pid, bytes.TrimSpace(name))
}

// TryLockWrite is LockWrite that returns nil instead of waiting.
func (db *DB) TryLockWrite() (*WriteLock, error) {
	select {
	case db.writing <- struct{}{}:
	default:
		return nil, nil
	}
	ok, err := sqlitefile.TryLock(db.shm, sqlitefile.LockWrite, 1, true)
	if err != nil || !ok {
		<-db.writing
		return nil, err
	}
	return &WriteLock{db: db}, nil
}

// WriteLock is the write lock of a database, held. It is used by one goroutine.
type WriteLock struct{ db *DB }

// Release lets writers in again. A second Release does nothing.
func (l *WriteLock) Release() error {
	if l.db == nil {
		return nil
	}
	db := l.db
	l.db = nil
	err := sqlitefile.Unlock(db.shm, sqlitefile.LockWrite, 1)
	<-db.writing
	return err
}
