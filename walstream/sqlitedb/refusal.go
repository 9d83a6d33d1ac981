package sqlitedb

import (
	"errors"
	"fmt"

	"github.com/mattn/go-sqlite3"
	"golang.org/x/sys/unix"
)

// Reason is a human-readable explanation of why a file cannot be replicated. Callers can compare it with
// the constants.
type Reason string

// The reasons for a Refusal.
const (
	NotFound    Reason = "it does not exist"
	NotRegular  Reason = "it is not a regular file"
	Empty       Reason = "it is empty: no database has been created in it yet"
	NotDatabase Reason = "it is not a SQLite database"
	Encrypted   Reason = "it is encrypted, or not a SQLite database"
	TooNew      Reason = "it requires a newer version of SQLite"
	Exclusive   Reason = "another process holds a lock on it (EXCLUSIVE locking mode, or a long transaction outside WAL mode)"
	NotWAL      Reason = "it is not in WAL mode"
	NoWAL       Reason = "it cannot be switched to WAL mode"
	Unreadable  Reason = "SQLite cannot read it"
	Malformed   Reason = "it is damaged and SQLite cannot open it"
	NoAccess    Reason = "access is denied: lsnode must be able to read and write the database, its -wal and its -shm"
)

// ErrTooMany means that the process or the host has reached its limit of open files. It is not a [Refusal],
// because it does not mean that the database file is unusable.
var ErrTooMany = errors.New("too many open files (each database needs three); " +
	"raise the limit of this process (ulimit -n, LimitNOFILE in the systemd unit) or of the host (fs.file-max)")

// errDirectory is the cause of [NotRegular] for a directory. Docker creates one if the source of a bind mount is missing.
var errDirectory = errors.New("it is a directory; move it away, or name the database's file instead")

// Refusal is the error that [Open] and other functions of this package return for a file that is not a usable
// database. The condition may be temporary, so the call can be retried.
type Refusal struct {
	Path   string
	Reason Reason
	Err    error // underlying cause; may be nil
}

// Error returns the path, the reason and the underlying cause.
func (r *Refusal) Error() string {
	if r.Err == nil {
		return fmt.Sprintf("open database %s: %s", r.Path, r.Reason)
	}
	return fmt.Sprintf("open database %s: %s: %v", r.Path, r.Reason, r.Err)
}

// Unwrap returns the underlying cause.
func (r *Refusal) Unwrap() error { return r.Err }

// Refused returns the Reason of the [Refusal] in err's chain, or "" if there is none.
func Refused(err error) Reason {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return r.Reason
	}
	return ""
}

// isFileLimit reports whether err, from SQLite or the operating system, is EMFILE or ENFILE.
func isFileLimit(err error) bool {
	if e, ok := errors.AsType[sqlite3.Error](err); ok && e.SystemErrno != 0 {
		err = e.SystemErrno
	}
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE)
}
