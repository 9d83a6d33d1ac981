package dbfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// errReplaced says that what is open is not what clients of the database open.
var errReplaced = errors.New("the copy's file, or its -wal or -shm, was removed or replaced while it was open")

// inPlace returns errReplaced if the path leads to something else than what is open, or if clients cannot
// continue with the open files.
func (d *Database) inPlace() error {
	if replaced, err := d.File.Replaced(); replaced {
		return errors.Join(errReplaced, err)
	}
	if err := d.Replica.Check(); err != nil {
		return fmt.Errorf("%w: %w", errReplaced, err)
	}
	return nil
}

// leaveWait bounds how long a writer in a file without a name is waited for.
const leaveWait = 2 * time.Second

// CloseReplaced closes the file that was open to writers, if it is not, and keeps what they had
// committed there since this node was primary, unless it is elsewhere too: it has no name any more,
// or belongs to nobody, and the log has no whole database. Nothing but closing it may follow.
func (d *Database) CloseReplaced(ctx context.Context) {
	if d.TXLog.Last(d.Name).IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaveWait)
	defer cancel()
	// Also where it is a copy: who has opened another file beside its WAL writes to that WAL, and would
	// go on after it has lost its name.
	err := ignore(d.Replica.Fence(ctx), sqlitefile.ErrRevoked)
	if err != nil && d.Replica.Fenced() { // the disk is full, and the write lock ends when the file is closed
		err = d.Replica.Revoke(ctx)
	}
	if err == nil {
		err = d.keepLeftBehind(ctx)
	}
	if err != nil {
		d.warnUnkept(err)
	}
}

// keepLeftBehind quarantines the open files if they may have commits that no other node has. No client can write to
// them any more, and they are about to be closed.
func (d *Database) keepLeftBehind(ctx context.Context) error {
	record := d.Replica.Record()
	if !record.Open {
		return nil
	}
	d.File.StandStill()
	s := sight{last: d.TXLog.Last(d.Name), exact: true}
	s.Odd = record.Odd
	if err := d.observeWritten(ctx, new(query), &s, record); err != nil {
		d.Logger.Debug("count the commits in a file that was replaced", "database", d.Name, "error", err)
		s.commits, s.exact = 1, false // unknown: keep whatever is readable
	}
	if from := d.spread(s.last); s.commits > 0 || d.lostCommits(from, s.last) > 0 {
		return d.keepCopy(ctx, from, &s)
	}
	return nil
}

func (d *Database) warnUnkept(err error) {
	d.Logger.Warn("what applications committed last to the file that was replaced may be lost with it",
		"database", d.Name, "path", d.Path, "error", err)
}

// spread returns up to where other nodes are known to have what this one's log has up to last.
func (d *Database) spread(last walstream.Position) walstream.Position {
	synced := d.Progress.Synced()
	if h := d.handed.Load(); synced >= last.TXID || h != nil && h.end == last {
		return last
	}
	if at, ok := d.TXLog.At(d.Name, synced); ok {
		return at
	}
	return d.TXLog.First(d.Name)
}

// RemoveStaleWAL takes the WAL that belongs to the file that is open away from another one that took
// its place.
func (d *Database) RemoveStaleWAL() {
	if err := d.File.RemoveStaleWAL(); err != nil {
		d.Logger.Warn("the WAL of the file that was replaced stays beside the new one: what that holds may be a mixture",
			"database", d.Name, "path", d.Path, "error", err)
	}
}

// leaveReplaced closes a copy that is no longer in its place, so that what lies there is
// opened. That is another file, or has lost its WAL: it is compared with the log.
func (d *Database) leaveReplaced(ctx context.Context) error {
	if !d.IsOpen() {
		return nil
	}
	reason := d.inPlace()
	if reason == nil {
		return nil
	}
	d.Logger.Warn("what lies in the copy's place is compared with the log, and replaced by the copy", "database", d.Name,
		"path", d.Path, "reason", reason)
	if d.unusable != nil || d.needsLockout() {
		return d.leaveUnusable(ctx)
	}
	d.CloseReplaced(ctx)
	d.RemoveStaleWAL()
	// What was put into the file that is there is no copy, and nothing may be noted in it.
	if err := errors.Join(d.Replica.Suspect(), d.Close(ctx)); err != nil {
		return fmt.Errorf("close a copy that was replaced: %w", err)
	}
	return d.AwaitPlaced(ctx)
}

// Disturbed returns an error if the copy is no longer in its place, or somebody has written over it: then it has to
// be settled again. many: nothing is wrong with some pages of a file that was written to, and the others are not looked
// at.
func (d *Database) Disturbed(ctx context.Context) (many bool, err error) {
	if err := d.inPlace(); err != nil {
		return false, err
	}
	if touched, err := d.File.Touched(); err != nil || !touched || d.knownTable(d.TXLog.Last(d.Name)) == nil {
		return false, err
	}
	wrong, err := d.below(ctx, touchedPages)
	if err == nil && len(wrong) == 0 {
		return d.Table.PageCount() > touchedPages, nil
	}
	d.Replica.Distrust()
	if err == nil || unreadable(err) {
		err = fmt.Errorf("%w: it was written over", errReplaced)
	}
	return false, err
}

// touchedPages is how many pages are compared at once of a file that was written to.
const touchedPages = 4096

// closeRowless tells whether what lies in the copy's place has tables at most: an application
// that starts on every host makes them wherever they are missing. Then it is closed to
// writers, so that nothing is written to it any more.
func (d *Database) closeRowless(ctx context.Context) (bool, error) {
	rowless, err := d.Rowless(ctx)
	if err != nil || !rowless {
		return false, err
	}
	if err := d.Replica.Fence(ctx); err != nil {
		return false, err
	}
	if rowless, err = d.Rowless(ctx); err != nil || !rowless { // somebody was quicker
		_, back := d.Replica.Unfence(ctx)
		return false, errors.Join(err, back)
	}
	return true, nil
}

// used tells whether an application has the file open. This node has not.
func (d *Database) used() (bool, error) {
	if d.Embedded { // closing any descriptor of it would end the application's locks
		return true, nil
	}
	f, err := os.OpenFile(d.Path, os.O_RDWR, 0)
	if err != nil {
		return false, fmt.Errorf("see who uses the file: %w", err)
	}
	free, err := sqlitefile.TryLockMain(f)
	// A child that this process is just starting still has what was open here, for a moment.
	for look := 0; !free && err == nil && look < childLooks; look++ {
		time.Sleep(childLook)
		free, err = sqlitefile.TryLockMain(f)
	}
	return !free, errors.Join(err, f.Close())
}

// How often, and how far apart, it is looked whether a child has let go of a file.
const (
	childLooks = 5
	childLook  = 10 * time.Millisecond
)

func (d *Database) Rowless(ctx context.Context) (rowless bool, err error) {
	conn, err := d.File.Conn(ctx)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	return conn.Rowless()
}

// HoldPlace keeps applications from making a database of their own where a copy is to be: see
// [apply.Hold].
func (d *Database) HoldPlace() error {
	if err := os.MkdirAll(filepath.Dir(d.Path), 0o755); err != nil {
		return fmt.Errorf("make directory of the copy: %w", err)
	}
	return apply.Hold(d.Path, d.Create.FileMode)
}

// Missing tells whether there is nothing yet at the database's place that an application
// could read.
func (d *Database) Missing() bool {
	st, err := os.Stat(d.Path)
	return errors.Is(err, fs.ErrNotExist) || err == nil && st.Size() == 0 || apply.Held(d.Path)
}

// Unadopted tells whether the file has rows that no cluster has taken in.
func (d *Database) Unadopted(ctx context.Context) bool {
	d.content.Lock()
	defer d.content.Unlock()
	if frozen := d.frozenLocked(); !d.TXLog.Last(d.Name).IsZero() || d.Missing() {
		return false
	} else if frozen {
		return true
	}
	file := d.File
	if file == nil {
		var err error
		file, err = sqlitedb.Open(ctx, d.Path, sqlitedb.Options{Shared: d.Embedded})
		if err != nil {
			reason := sqlitedb.Refused(err) // a file that an application has locked may have rows
			return reason == sqlitedb.Exclusive || reason == sqlitedb.NotWAL && !sqlitedb.Rowless(d.Path)
		}
		defer file.Close() // nothing was written
	}
	conn, err := file.Conn(ctx)
	if err != nil {
		return false
	}
	defer conn.Close()
	rowless, err := conn.Rowless()
	return err == nil && !rowless
}
