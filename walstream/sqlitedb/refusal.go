package sqlitedb

import (
	"errors"
	"fmt"

	"github.com/mattn/go-sqlite3"
	"golang.org/x/sys/unix"
)

// Reason says why a file can't be replicated. It is text for people, and
// comparable.
type Reason string

// The reasons.
const (
	NotFound    Reason = "it does not exist"
	NotRegular  Reason = "it is not a regular file"
	Empty       Reason = "it is empty: no database has been made in it yet"
	NotDatabase Reason = "it is not a SQLite database"
	Encrypted   Reason = "it is encrypted, or not a SQLite database"
	TooNew      Reason = "it was made for a later version of SQLite"
	Exclusive   Reason = "another process keeps it locked: EXCLUSIVE locking mode, or a long transaction outside WAL mode"
	NotWAL      Reason = "it is not in WAL mode"
	NoWAL       Reason = "it can't be put in WAL mode"
	Unreadable  Reason = "SQLite can't read it"
	Malformed   Reason = "it is damaged so that SQLite can't open it"
	NoAccess    Reason = "access is denied: lsnode must be able to read and write the database, its -wal and its -shm"
)

// ErrTooMany says that this process, or its host, may have no more files open. It tells
// nothing of the database, so it is no [Refusal].
var ErrTooMany = errors.New("too many open files, of which each database takes three: " +
	"raise the limit of this process (ulimit -n, LimitNOFILE in systemd's unit) or of the host (fs.file-max)")

// Refusal is the error of [Open] for a file that is no fit database. The file
// may become one later: opening it can be tried again.
type Refusal struct {
	Path   string
	Reason Reason
	Err    error // what was found; may be nil
}

// Error says which file, why, and what was found.
func (r *Refusal) Error() string {
	if r.Err == nil {
		return fmt.Sprintf("open database %s: %s", r.Path, r.Reason)
	}
	return fmt.Sprintf("open database %s: %s: %v", r.Path, r.Reason, r.Err)
}

// Unwrap returns what was found.
func (r *Refusal) Unwrap() error { return r.Err }

// Refused returns why [Open] refused, or "" if err is no refusal.
func Refused(err error) Reason {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return r.Reason
	}
	return ""
}

// exhausted tells whether a file could not be opened since too many are, whoever tried.
func exhausted(err error) bool {
	if e, ok := errors.AsType[sqlite3.Error](err); ok && e.SystemErrno != 0 {
		err = e.SystemErrno
	}
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE)
}
