package dbfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// freezeWait limits the wait for an application's write transaction on a file that is not a replica.
const freezeWait = 5 * time.Second

// freeze acquires the write lock of a database that is not open on this node.
func (d *Database) freeze(ctx context.Context, path string) (*sqlitedb.Frozen, error) {
	ctx, cancel := context.WithTimeout(ctx, freezeWait)
	defer cancel()
	return sqlitedb.Freeze(ctx, path, d.Embedded)
}

// ReplaceForeign renames a file that occupies the replica's path, as [Database.MoveAside] does, and fences
// it first. An application can open the file at any moment up to the rename, and would otherwise keep
// committing to the renamed file unnoticed. The fence is removed again if no process has the renamed file
// open. The database must be closed.
func (d *Database) ReplaceForeign(ctx context.Context) error {
	if err := d.Thaw(); err != nil {
		return err
	}
	f, err := d.freeze(ctx, d.Path)
	if reason := sqlitedb.Refused(err); reason != "" && reason != sqlitedb.Exclusive {
		return d.MoveAside() // SQLite cannot open it, so it cannot be fenced
	}
	if err != nil {
		return fmt.Errorf("fence the file before renaming it: %w", err)
	}
	was, err := f.Mark()
	if err == nil {
		err = f.SetMark(ctx, sqlitefile.MarkFenced)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("fence the file before renaming it: %w", err)
	}
	aside := d.newAsidePath()
	if err := d.renameAside(aside); err != nil || was > sqlitefile.MarkWAL {
		return err
	}
	if err := d.unfenceAside(ctx, aside, was); err != nil {
		d.Logger.Warn("the renamed file stays read-only; lsnode release makes it writable", "database", d.Name,
			"path", aside, "reason", err)
	}
	return nil
}

// unfenceAside removes the fence mark from a renamed file by restoring the given header byte. It fails if a
// process may have the file open.
func (d *Database) unfenceAside(ctx context.Context, aside string, mark byte) error {
	if d.Embedded { // The application shares this process, and closing any descriptor of the file would drop its locks.
		return errors.New("the application in this process may have it open")
	}
	d.forgetSQL(ctx)
	if err := checkUnopened(aside); err != nil {
		return err
	}
	f, err := d.freeze(ctx, aside)
	if err != nil {
		return err
	}
	return errors.Join(f.SetMark(ctx, mark), f.Close(), durable.Remove(aside+"-shm"))
}

// checkUnopened returns nil if no process has the file at path open. SQLite's locks do not show that,
// because a connection acquires none before its first statement. So it requests a Linux file lease
// (F_SETLEASE), which the kernel grants only to the sole opener of a file.
func checkUnopened(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close() // releases the file lease
	for attempt := 0; ; attempt++ {
		_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, unix.EAGAIN):
			return fmt.Errorf("check whether a process has it open: %w", err)
		case attempt == childRetries:
			return errors.New("a process has it open")
		}
		// Retry: between fork and exec, a child of this process has copies of its descriptors, which makes the file
		// look open.
		time.Sleep(childRetryInterval)
	}
}

// Retry count and interval for waiting until a starting child process has closed its inherited descriptors.
const (
	childRetries       = 5
	childRetryInterval = 10 * time.Millisecond
)
