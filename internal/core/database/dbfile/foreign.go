package dbfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// freezeWait limits the wait for an application's write transaction on a file that is not a replica.
const freezeWait = 5 * time.Second

// freeze takes the write lock of a database file, so that applications cannot change the file while this node
// examines or modifies it. The node must not already have the file open. freeze waits at most freezeWait for
// the lock.
func (u *Unadopted) freeze(ctx context.Context, path string) (*sqlitedb.Frozen, error) {
	ctx, cancel := context.WithTimeout(ctx, freezeWait)
	defer cancel()
	return sqlitedb.Freeze(ctx, path, u.d.Embedded)
}

// ReplaceForeign renames an unrelated file that occupies the replica's path. The database must be closed.
//
// The file is first made read-only, so that an application cannot keep committing to it unnoticed. After the
// rename, ReplaceForeign restores the file's original write access, but only if it can confirm that no process
// has the file open.
func (u *Unadopted) ReplaceForeign(ctx context.Context) error {
	d := u.d
	if err := u.Thaw(); err != nil {
		return err
	}
	f, err := u.freeze(ctx, d.Path)
	if reason := sqlitedb.Refused(err); reason != "" && reason != sqlitedb.Exclusive {
		// This node cannot open the file as a database, so it cannot make it read-only. Just rename it.
		return d.moveAside()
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
	if err := d.renameAside(aside, d.warnRenamed); err != nil || was > sqlitefile.MarkWAL {
		return err
	}
	if err := u.unfenceAside(ctx, aside, was); err != nil {
		d.Logger.Warn("the renamed file stays read-only; lsnode release makes it writable", "database", d.Name,
			"path", aside, "reason", err)
	}
	return nil
}

// unfenceAside restores write access to a file that was renamed to make room for the replica. The file was made
// read-only by changing one byte of its header, and the caller passes that byte's original value. unfenceAside
// fails if any process may have the file open.
func (u *Unadopted) unfenceAside(ctx context.Context, aside string, mark byte) error {
	if u.d.Embedded { // The application shares this process, and closing any descriptor of the file would drop its locks.
		return errors.New("the application in this process may have it open")
	}
	u.d.forgetSQL(ctx)
	if err := checkUnopened(aside); err != nil {
		return err
	}
	f, err := u.freeze(ctx, aside)
	if err != nil {
		return err
	}
	return errors.Join(f.SetMark(ctx, mark), f.Close(), durable.Remove(aside+"-shm"))
}

var errOpenElsewhere = errors.New("a process has it open")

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
			return errOpenElsewhere
		}
		// The kernel reports that the file is open elsewhere, but that may be temporary. A freshly forked child
		// holds copies of our file descriptors until it calls exec. Wait briefly and check again.
		time.Sleep(childRetryInterval)
	}
}

// Retry count and interval for checking that no process has a file open. A child process that is just starting
// still has copies of this process's descriptors, and briefly makes the file look open.
const (
	childRetries       = 5
	childRetryInterval = 10 * time.Millisecond
)
