package dbfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/sys/fileaccess"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// errReplaced indicates that the open files can no longer serve as the replica: one was removed, replaced or
// overwritten, or the WAL or wal-index has become unusable.
var errReplaced = errors.New("the replica's file, or its -wal or -shm, was removed or replaced while it was open")

// health reports whether the database's files are usable, and if not, the reason. It has no side effects.
func (d *Database) health() (reconcile.Health, error) {
	if !d.IsOpen() {
		if reason := d.checkClosed(); reason != nil {
			return reconcile.BrokenWAL, reason
		}
		return reconcile.Usable, nil
	}
	reason := errReplaced
	if replaced, err := d.File.Replaced(); replaced {
		reason = errors.Join(reason, err)
	} else if err := d.replica.Check(); err != nil {
		reason = fmt.Errorf("%w: %w", reason, err)
	} else if d.WALDamage.affects(d.File) {
		reason = fmt.Errorf("%w: %w", reason, sqlitefile.ErrWALDiffers)
	} else {
		return reconcile.Usable, nil
	}
	if d.File.AtPath() {
		return reconcile.BrokenWAL, reason
	}
	return reconcile.Replaced, reason
}

// checkClosed returns an error if the wal-index of a closed, replicated database prevents reopening it:
//   - It is damaged.
//   - lsnode invalidated it on purpose, to block writers.
//   - The database file was truncated to zero bytes.
//   - The index refers to a deleted WAL.
func (d *Database) checkClosed() error {
	emptied := d.emptied()
	if !d.History.exists() || !emptied && d.Missing() || d.CheckVolume() != nil {
		return nil
	}
	reason := sqlitedb.CheckIndex(d.Path, d.Embedded)
	if reason == nil && emptied && d.matchesRecord() {
		return sqlitedb.ErrEmptied
	}
	return reason
}

// replacedFenceTimeout limits the wait for a write transaction on a file that was replaced.
const replacedFenceTimeout = 2 * time.Second

// fenceReplaced handles a database file that another program has removed or replaced while this node had it
// open. It makes the old file read-only. If the old file has commits that other nodes may lack, fenceReplaced
// also saves a copy in the quarantine directory. This is the last chance to do so, because an unlinked file
// disappears once it is closed. If both steps succeed, a file that a changed link has left behind loses its WAL
// when it is closed.
//
// It does nothing if the database has no transaction log. A failure causes only a warning. Afterwards, the
// caller must not use the database except to close it. For sole, see [Database.quarantineOpen]. It reports whether
// it has succeeded.
func (d *Database) fenceReplaced(ctx context.Context, sole bool) bool {
	if !d.History.exists() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	relinked := d.observeRelinked()
	// Another program has removed or replaced the database file. Block writes to the original file, which is
	// still open. Even a replica needs this: SQLite finds a WAL by name, so a process that opens the new file
	// may write to the original WAL.
	err := ignore(d.replica.Fence(ctx), sqlitefile.ErrRevoked)
	// The file could not be marked read-only, typically because the disk is full. Only this node's write lock
	// blocks writers, and closing the database will release it. So invalidate the wal-index, which makes SQLite
	// refuse new transactions.
	if err != nil && d.replica.Fenced() {
		err = d.replica.Revoke(ctx)
	}
	if err == nil {
		err = d.quarantineOpen(ctx, sole)
	}
	if err != nil {
		d.warnNotQuarantined(err)
		return false
	}
	d.removeWALAtClose(ctx, relinked)
	return true
}

// quarantineOpenFiles saves a copy of the open database if it may have commits that no other node has. The copy
// goes to the quarantine directory, where an operator can recover those commits. The caller has locked out all
// writers and is about to close the database.
func (d *Database) quarantineOpenFiles(ctx context.Context) error {
	now := d.state.get()
	return d.quarantineOpen(ctx, now.Handle == reconcile.LockedOut && now.Finding == reconcile.LostWAL)
}

// quarantineOpen implements [Database.quarantineOpenFiles]. Set sole if this node is the only voter. No failover can
// then discard a logged commit, so only the commits that the log lacks need a copy.
func (d *Database) quarantineOpen(ctx context.Context, sole bool) error {
	record := d.replica.Record()
	if !record.Open {
		return nil
	}
	d.File.StandStill()
	s := observation{last: d.TXLog.Last(d.Name), exact: true}
	s.Tampered = record.Odd
	if err := d.observeWritten(ctx, &s, record); err != nil {
		d.Logger.Debug("cannot count the commits in a replaced file", "database", d.Name, "error", err)
		// The file's unreplicated commits could not be counted. To be safe, assume that there is one, so that
		// the code below saves a copy of the file for the operator.
		s.commits, s.exact = 1, false
	}
	from := d.replicatedUpTo(s.last)
	if sole {
		from = s.last
	}
	if sole && s.commits > 0 {
		d.displacement.noteWrite(modTime(d.File.Wal()))
	}
	if s.commits > 0 || d.History.lostCommits(from, s.last) > 0 {
		return d.quarantineSnapshot(ctx, from, &s)
	}
	return nil
}

// warnNotQuarantined reports a failure to quarantine the open files, and retains their WAL if possible.
func (d *Database) warnNotQuarantined(err error) {
	d.aside.link()
	if wal := d.aside.retain(); wal != "" {
		d.aside.report(wal)
	}
	d.Logger.Warn("the last commits to the replaced file may be lost",
		"database", d.Name, "path", d.Path, "error", err)
}

// replicatedUpTo returns the position up to which commits are known to be replicated. A commit counts as
// replicated once a quorum has it, or once the next primary has received it in a switchover.
//
// The argument is the end of the transaction log, which is the highest possible result. If nothing is known,
// the result is the start of the log.
func (d *Database) replicatedUpTo(last walstream.Position) walstream.Position {
	synced := d.Progress.Synced()
	if h := d.Handover.last.Load(); synced >= last.TXID || h != nil && h.end == last {
		return last
	}
	if at, ok := d.TXLog.At(d.Name, synced); ok {
		return at
	}
	return d.TXLog.First(d.Name)
}

// RemoveStaleWAL unlinks the -wal and -shm files if another program has removed or replaced the open database
// file. SQLite would otherwise use them with a new file at that path. A failure causes only a warning.
func (d *Database) RemoveStaleWAL() {
	d.aside.link()
	if err := d.File.RemoveStaleWAL(); err != nil {
		d.Logger.Warn("cannot remove the replaced file's WAL; the new file may mix old and new pages",
			"database", d.Name, "path", d.Path, "error", err)
	}
}

// warnUnusable logs why the open files are about to be closed.
func (d *Database) warnUnusable() {
	_, reason := d.health()
	d.Logger.Warn("comparing the file at the replica's path with the log and replacing it with the replica", "database", d.Name,
		"path", d.Path, "reason", reason)
}

// warnMounted logs a warning if the database file itself is a bind mount, as with "docker run -v
// ./app.db:/data/app.db". Applications outside the container then use a different WAL, which lsnode cannot see.
func (d *Database) warnMounted() {
	if d.mountedAlone() {
		d.Logger.Warn("only the database file is mounted, not its directory; commits from outside this container go to a -wal "+
			"that lsnode cannot see and are neither replicated nor archived; mount the directory", "database", d.Name, "path",
			d.Path)
	}
}

// closeReplaced closes a database whose file was removed or replaced. [Database.Settle] can then open the file
// that is now at the path and compare it with the log.
func (d *Database) closeReplaced(ctx context.Context) error {
	d.warnUnusable()
	if err := d.fenceDisplaced(ctx); err != nil {
		return err
	}
	d.fenceReplaced(ctx, false)
	d.RemoveStaleWAL()
	// Another program may still be copying a new database file to this path. Wait for the copy to finish before
	// closing the database. Closing releases any locks that keep SQLite clients out of the incomplete file.
	waitErr := d.AwaitReplacement(ctx)
	// Another program may have changed the file. Mark it as possibly modified first, so that it is not trusted
	// as an intact replica when it is next opened.
	if err := errors.Join(d.replica.Suspect(), d.Close(ctx)); err != nil {
		return fmt.Errorf("close the replaced replica: %w", err)
	}
	return waitErr
}

// AcceptReplacement prepares a single voter to continue with the file that has replaced the open one. It waits until
// that file is complete. The caller must then close the database.
//
// Open connections would keep committing to the old file, and syncs of the new file would confirm those commits. So the
// old file is fenced as soon as a replacement exists. A file that has only left its path stays writable, because it may
// return, or be in use under its new name. [StaleIndexes.LockOutFormerFiles] covers a replacement that appears later.
func (d *Database) AcceptReplacement(ctx context.Context) error {
	d.RemoveStaleWAL()
	fenceIfReplaced := func() bool {
		replaced := !d.File.AtPath() && !d.Missing()
		// The fence mark is no application's commit. Those since NoteDisplaced are unlogged, so the quarantine notes them.
		if replaced && d.fenceReplaced(ctx, true) {
			d.displacement.unwatch()
		}
		return replaced
	}
	fenced := fenceIfReplaced()
	err := d.AwaitReplacement(ctx)
	if err == nil && !fenced && !fenceIfReplaced() {
		d.removeWALAtClose(ctx, d.observeRelinked()) // a link may lead to a file that does not exist yet
	}
	// A renamed file is incomplete without its WAL, and a single voter may have no other copy of those commits.
	if wal := d.aside.retain(); wal != "" {
		d.Logger.Warn("the database file was renamed without its WAL, which has its latest commits; "+
			"to read them, give that file the WAL's name without -wal", "database", d.Name, "wal", wal)
	}
	return err
}

// CheckTampering returns an error if another program has replaced or overwritten the replica. The caller must
// then restore the replica with [Database.Settle].
//
// If a large file may have been modified, CheckTampering verifies only a sample of its pages. If the sample is
// intact, it returns true and a nil error. The caller should then verify the whole file.
func (d *Database) CheckTampering(ctx context.Context) (many bool, err error) {
	if _, err := d.health(); err != nil {
		return false, err
	}
	if touched, err := d.File.Touched(); err != nil || !touched || d.inspect.tableAt(d.TXLog.Last(d.Name)) == nil {
		return false, err
	}
	wrong, err := d.inspect.mismatchedPages(ctx, capture.Below, tamperCheckPages)
	if err == nil && len(wrong) == 0 {
		return d.Table.PageCount() > tamperCheckPages, nil
	}
	d.replica.Distrust()
	if err == nil || unreadable(err) {
		err = fmt.Errorf("%w: it was overwritten", errReplaced)
	}
	return false, err
}

// tamperCheckPages is the approximate number of pages that CheckTampering samples in a large file.
const tamperCheckPages = 4096

// fenceIfRowless reports whether the local database has no rows. If so, it also makes the database read-only,
// so that the file can safely be overwritten. Such databases are common, because applications create their
// tables on every host at startup.
func (d *Database) fenceIfRowless(ctx context.Context) (bool, error) {
	rowless, err := d.Rowless(ctx)
	if err != nil || !rowless {
		return false, err
	}
	if err := d.replica.Fence(ctx); err != nil {
		return false, err
	}
	// Check again that the application's tables have no rows. The application may have inserted some just
	// before the database became read-only.
	if rowless, err = d.Rowless(ctx); err != nil || !rowless {
		_, back := d.replica.Unfence(ctx)
		return false, errors.Join(err, back)
	}
	return true, nil
}

// Rowless reports whether the open database has no application rows. Rows in the tables of migration tools do
// not count.
func (d *Database) Rowless(ctx context.Context) (rowless bool, err error) {
	conn, err := d.File.Conn(ctx)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	return conn.Rowless()
}

// CreatePlaceholder prevents applications from creating their own database at the replica's path. See
// [apply.CreatePlaceholder].
func (d *Database) CreatePlaceholder() error {
	if err := d.CreateDirectory(); err != nil {
		return err
	}
	return apply.CreatePlaceholder(d.Target(), cmp.Or(d.FileMode, fileaccess.DefaultMode))
}

// CheckAccess returns an error if this user lacks the permissions to replicate the database at path. Set shared if the
// application runs in this process.
func CheckAccess(ctx context.Context, path string, shared bool) error {
	if unix.Access(path, unix.R_OK|unix.W_OK) == nil && unix.Access(filepath.Dir(path), unix.W_OK) == nil {
		return nil
	}
	file, err := sqlitedb.Open(ctx, path, sqlitedb.Options{Shared: shared})
	if err == nil {
		_ = file.Close() // nothing was written
	}
	if sqlitedb.Refused(err) != sqlitedb.NoAccess {
		return nil
	}
	return err
}
