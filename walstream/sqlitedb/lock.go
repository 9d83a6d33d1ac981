package sqlitedb

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// LockWrite acquires the database's write lock, waiting until ctx is done. It blocks in the kernel instead of
// polling, so it is woken even during a brief gap between other writers. Goroutines that share the DB get the
// lock one at a time.
func (db *DB) LockWrite(ctx context.Context) (*WriteLock, error) {
	select {
	case db.writeSem <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("acquire the write lock of %s: %w", db.path, context.Cause(ctx))
	}
	if err := sqlitefile.Lock(ctx, db.shm, sqlitefile.LockWrite, 1, true); err != nil {
		<-db.writeSem
		return nil, fmt.Errorf("block writers of %s: %s%w", db.path, db.describeWriter(), err)
	}
	return &WriteLock{db: db}, nil
}

// describeWriter returns an error message prefix that names the holder of the write lock, or "" if the
// holder is unknown.
func (db *DB) describeWriter() string {
	pid, held, err := sqlitefile.Holder(db.shm, sqlitefile.LockWrite)
	if err != nil || !held || pid <= 0 { // lsnode's own OFD locks have no process ID
		return ""
	}
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if err != nil {
		return fmt.Sprintf("process %d has an open write transaction: ", pid)
	}
	return fmt.Sprintf("process %d (%s) has an open write transaction: ", pid, bytes.TrimSpace(name))
}

// TryLockWrite is like LockWrite, but returns nil instead of waiting.
func (db *DB) TryLockWrite() (*WriteLock, error) {
	select {
	case db.writeSem <- struct{}{}:
	default:
		return nil, nil
	}
	ok, err := sqlitefile.TryLock(db.shm, sqlitefile.LockWrite, 1, true)
	if err != nil || !ok {
		<-db.writeSem
		return nil, err
	}
	return &WriteLock{db: db}, nil
}

// WriteLock represents a held write lock. It is not safe for concurrent use.
type WriteLock struct{ db *DB }

// Release releases the write lock. Later calls do nothing.
func (l *WriteLock) Release() error {
	if l.db == nil {
		return nil
	}
	db := l.db
	l.db = nil
	err := sqlitefile.Unlock(db.shm, sqlitefile.LockWrite, 1)
	<-db.writeSem
	return err
}
