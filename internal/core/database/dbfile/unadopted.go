package dbfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Unadopted handles the file at a database's path until that file is replicated. It inspects the file, offers it as the
// database's initial content, reuses it as the replica, or moves it out of the way.
type Unadopted struct {
	d          *Database
	comparison comparisonFile
	// frozen holds the write lock while the handle is Frozen. Guarded by the content mutex.
	frozen  *frozenFile
	retired bool // see [Database.Retire]; guarded by the content mutex
}

// Rows says whether a file has application rows.
type Rows int

// Results of [Unadopted.Inspect].
const (
	NoRows       Rows = iota // also for a missing file, and for one that is not a SQLite database
	WritableRows             // an application may have committed the rows to this file
	FencedRows               // the file is a copy of a replica, to which no application can commit
	UnknownRows              // the file cannot be read
)

// Inspect returns the content of the database's file, with an error if that is unknown. A file that an application or
// [Unadopted.FreezeInitial] has locked is assumed to have rows.
func (u *Unadopted) Inspect(ctx context.Context) (Rows, error) {
	d := u.d
	defer d.LockContent()()
	// The file may be a backup or a temporary file, whose owner expects no lock, and would not remove a new WAL.
	if !u.frozenLocked() && d.File == nil && !u.retired && !d.Missing() {
		if mark, rowless, err := sqlitedb.Glance(d.Path, d.Embedded); err == nil {
			return u.classifyRows(mark, rowless), nil
		}
	}
	return u.inspectLocked(ctx)
}

func (u *Unadopted) inspectLocked(ctx context.Context) (Rows, error) {
	d := u.d
	switch frozen := u.frozenLocked(); { // also releases a stale lock
	case d.Missing():
		return NoRows, nil
	case u.retired:
		return UnknownRows, errors.New("the database was closed meanwhile")
	case frozen:
		return WritableRows, nil
	case d.File != nil:
		return u.contentOf(ctx, d.File)
	}
	file, err := sqlitedb.Open(ctx, d.Path, sqlitedb.Options{Shared: d.Embedded})
	switch sqlitedb.Refused(err) {
	case sqlitedb.NotWAL:
		if sqlitedb.Rowless(d.Path) {
			return NoRows, nil
		}
		return WritableRows, nil
	case sqlitedb.Exclusive:
		return WritableRows, nil
	case sqlitedb.NotFound, sqlitedb.NotRegular, sqlitedb.Empty, sqlitedb.NotDatabase, sqlitedb.Encrypted:
		return NoRows, nil
	}
	if err != nil {
		return UnknownRows, err
	}
	defer file.Close() // nothing is written
	return u.contentOf(ctx, file)
}

func (u *Unadopted) contentOf(ctx context.Context, file *sqlitedb.DB) (Rows, error) {
	conn, err := file.Conn(ctx)
	if err != nil {
		return UnknownRows, err
	}
	defer conn.Close()
	rowless, err := conn.Rowless()
	if err != nil {
		return UnknownRows, err
	}
	mark, _ := sqlitefile.CurrentMark(file.Files()) // in doubt, the file counts as writable
	return u.classifyRows(mark, rowless), nil
}

func (u *Unadopted) classifyRows(mark byte, rowless bool) Rows {
	switch {
	case rowless:
		return NoRows
	case mark > sqlitefile.MarkWAL && !u.d.History.exists(): // The node fences a logged file, which keeps the application's commits.
		return FencedRows
	}
	return WritableRows
}

// Retire makes all later inspections fail, so that another Database can take over the path. Closing the file after an
// inspection would drop that one's locks.
func (d *Database) Retire() {
	defer d.LockContent()()
	d.Unadopted.retired = true
	d.displaced.CompareAndDelete(d.Name, &d.displacement)
	d.displacement.unwatch()
}

// CreatedAt returns when a file was created, or else last modified. It returns the zero time if the file is missing.
func CreatedAt(path string) time.Time {
	at, _ := birthTime(path)
	if info, err := os.Stat(path); err == nil && at.IsZero() {
		return info.ModTime()
	}
	return at
}

// IsCandidate reports whether the file could become a database's initial content: it has rows, and this node has never
// replicated it. To prove that a file has no rows, use [Unadopted.Inspect].
func (u *Unadopted) IsCandidate(ctx context.Context) bool {
	defer u.d.LockContent()()
	if u.d.History.exists() {
		return false
	}
	content, err := u.inspectLocked(ctx)
	return err == nil && content != NoRows
}

// QuarantineForeign moves an unrelated file from the replica's path to the quarantine. If the file cannot be copied, for
// example to a full disk, it is only renamed, and the status warns of it. The database must be closed.
//
// The file is fenced before it is copied, and removed after that, so a crash can cause a second copy but no loss.
func (u *Unadopted) QuarantineForeign(ctx context.Context) error {
	d := u.d
	// A link can lead to any file of the host, which the following steps would fence and remove.
	if _, err := os.Readlink(d.Path); err == nil {
		return fmt.Errorf("it is a symbolic link, which is not followed: %w (%w)", ErrForeign, ErrUnrecognised)
	}
	file := d.Pin()
	copyErr := d.Open(ctx, true)
	if sqlitedb.Refused(copyErr) == usedByOtherNode {
		return copyErr
	}
	if copyErr == nil {
		if err := d.fenceWithin(ctx, freezeWait); err != nil {
			return errors.Join(err, d.Close(ctx))
		}
		copyErr = d.quarantineSnapshot(ctx, walstream.Position{}, &observation{commits: 1})
	}
	if err := errors.Join(ctx.Err(), d.Close(ctx)); err != nil {
		return err
	}
	if copyErr != nil {
		if err := u.ReplaceForeign(ctx); err != nil {
			return errors.Join(copyErr, err)
		}
		d.Warning.noteRenamed()
		d.Events.Add(events.Event{Type: events.Quarantine, Database: d.Name, Commits: 1, Change: events.ChangeFailed,
			Reason: fmt.Sprintf("renamed to %s.replaced-* instead: %v", d.Path, copyErr)})
		return nil
	}
	// Open connections would otherwise continue to read the removed rows.
	lockout, err := d.StaleIndexes.lockOutPath(ctx, d)
	if err != nil {
		return err
	}
	if err := file.Check(); err != nil { // the quarantine has no copy of another file
		return errors.Join(err, lockout.Close())
	}
	aside := d.newAsidePath()
	if err := errors.Join(d.renameAside(aside, func(string) {}), lockout.Close()); err != nil {
		return err
	}
	return errors.Join(durable.Remove(aside+"-wal"), durable.Remove(aside))
}

// ClearForeign quarantines any unrelated file at the path of a database that this node has not replicated yet.
func (u *Unadopted) ClearForeign(ctx context.Context) error {
	d := u.d
	if d.History.exists() || d.Missing() {
		return nil
	}
	if err := d.openReplica(ctx); !errors.Is(err, ErrForeign) && sqlitedb.Refused(err) != sqlitedb.NoAccess {
		return ignore(err, ErrAbsent)
	}
	return u.QuarantineForeign(ctx)
}
