package apply

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"golang.org/x/sys/unix"
)

// ErrInUse is wrapped by the error of [Release] if a running lsnode, or an application in a write
// transaction, holds the write lock.
var ErrInUse = errors.New("a process holds its write lock")

// Release turns a fenced (read-only) file, such as a former replica or a backup of one, into an ordinary
// writable database. Readers are not disturbed, but connections that saw the file as read-only stay read-only
// until they are reopened. The content of a database that is already writable is not changed. A placeholder
// from [CreatePlaceholder] is removed. The calling process must not have the database open.
func Release(ctx context.Context, path string) (err error) {
	if IsPlaceholder(path) { // The path holds only the empty read-only stand-in for a replica that was never created.
		return RemovePlaceholder(path)
	}
	db, err := sqlitedb.Open(ctx, path, sqlitedb.Options{})
	if err != nil {
		return fmt.Errorf("release: %w", err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	w := sqlitefile.NewWriter(db.Files())
	ok, err := w.TryAcquire()
	if errors.Is(err, sqlitefile.ErrTornIndex) {
		if err = db.Recover(ctx); err == nil {
			ok, err = w.TryAcquire()
		}
	}
	if err != nil {
		return fmt.Errorf("release %s: %w", path, err)
	}
	if !ok {
		return fmt.Errorf("release %s: %w", path, inUse(db))
	}
	err = markReleased(db.Main())
	if err == nil {
		err = writeMark(w, make([]byte, db.PageSize()), sqlitefile.MarkWAL)
	}
	if err == nil {
		err = w.SyncWAL()
	}
	if err = errors.Join(err, w.Release()); err != nil {
		return fmt.Errorf("release %s: %w", path, err)
	}
	return truncateWAL(ctx, db)
}

// Ordinary inspects the file at path and returns two flags:
//
//   - ordinary: the file is a writable database rather than a replica.
//   - released: the file is marked as a former replica that was made writable on purpose.
//
// The shared argument must be true if lsnode is embedded in the application that uses the database; see
// [sqlitedb.Options].
func Ordinary(ctx context.Context, path string, shared bool) (ordinary, released bool) {
	if st, err := os.Stat(path); err != nil || st.Size() == 0 || IsPlaceholder(path) {
		return false, false
	}
	_, err := unix.Getxattr(path, releasedAttr, nil)
	released = err == nil
	db, err := sqlitedb.Open(ctx, path, sqlitedb.Options{Shared: shared})
	if err != nil {
		return sqlitedb.Refused(err) == sqlitedb.NotWAL, released
	}
	defer db.Close() // nothing was written, so a close error does not matter
	mark, err := sqlitefile.CurrentMark(db.Files())
	return err == nil && mark <= sqlitefile.MarkWAL, released
}

// inUse returns an ErrInUse that names the holder of the write lock, if the kernel reports one.
func inUse(db *sqlitedb.DB) error {
	switch pid, held, err := sqlitefile.Holder(db.Shm(), sqlitefile.LockWrite); {
	case err == nil && held && pid > 0:
		return fmt.Errorf("%w: process %d; wait until it has finished", ErrInUse, pid)
	case err == nil && held:
		return fmt.Errorf("%w: most likely a running lsnode; first stop it or remove the database from it", ErrInUse)
	}
	return fmt.Errorf("%w; try again", ErrInUse)
}

// truncateWAL checkpoints and empties the WAL, so that the main file alone holds the whole database. If another
// connection still needs the WAL, SQLite checkpoints the remaining frames later.
func truncateWAL(ctx context.Context, db *sqlitedb.DB) (err error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	return conn.Truncate()
}
