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

// errReplaced indicates that the open files can no longer serve as the replica: one was removed, replaced or
// overwritten, or the WAL or wal-index has become unusable.
var errReplaced = errors.New("the replica's file, or its -wal or -shm, was removed or replaced while it was open")

// checkPath returns an error that wraps errReplaced if the path no longer leads to the open files, or if
// their WAL or wal-index has become unusable.
func (d *Database) checkPath() error {
	if replaced, err := d.File.Replaced(); replaced {
		return errors.Join(errReplaced, err)
	}
	if err := d.Replica.Check(); err != nil {
		return fmt.Errorf("%w: %w", errReplaced, err)
	}
	return nil
}

// replacedFenceTimeout limits the wait for a write transaction on a file that was replaced.
const replacedFenceTimeout = 2 * time.Second

// FenceReplaced makes an open file read-only after it was removed from its path or replaced. If the file has
// commits that other nodes may lack, FenceReplaced also quarantines it. Those commits would otherwise be
// lost, because closing the file deletes it and the log is not a complete database.
//
// It does nothing if the database has no log, and only logs failures. Afterwards, the caller must not use the
// database except to close it.
func (d *Database) FenceReplaced(ctx context.Context) {
	if d.TXLog.Last(d.Name).IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	// Fence even a replica, which was read-only already. A process that opened the new file may be using the
	// old WAL, and could keep writing to that WAL after it is unlinked.
	err := ignore(d.Replica.Fence(ctx), sqlitefile.ErrRevoked)
	// The fence mark could not be written, typically because the disk is full, so only the write lock blocks
	// writers. Closing the file releases that lock, so make the wal-index unusable instead.
	if err != nil && d.Replica.Fenced() {
		err = d.Replica.Revoke(ctx)
	}
	if err == nil {
		err = d.quarantineOpenFiles(ctx)
	}
	if err != nil {
		d.warnNotQuarantined(err)
	}
}

// quarantineOpenFiles copies the open database into quarantine if it may have commits that no other node has.
// The caller has locked out all writers and is about to close the database.
func (d *Database) quarantineOpenFiles(ctx context.Context) error {
	record := d.Replica.Record()
	if !record.Open {
		return nil
	}
	d.File.StandStill()
	s := observation{last: d.TXLog.Last(d.Name), exact: true}
	s.Tampered = record.Odd
	if err := d.observeWritten(ctx, new(settleRequest), &s, record); err != nil {
		d.Logger.Debug("cannot count the commits in a replaced file", "database", d.Name, "error", err)
		s.commits, s.exact = 1, false // The commits could not be counted. Assume one, so that the file is quarantined.
	}
	from := d.replicatedUpTo(s.last)
	// If this node is the only voter, no failover can discard its logged commits. Only the commits that the
	// log lacks need quarantine then.
	if d.unusable != nil && d.unusable.sole {
		from = s.last
	}
	if s.commits > 0 || d.lostCommits(from, s.last) > 0 {
		return d.quarantineSnapshot(ctx, from, &s)
	}
	return nil
}

func (d *Database) warnNotQuarantined(err error) {
	d.Logger.Warn("the last commits to the replaced file may be lost",
		"database", d.Name, "path", d.Path, "error", err)
}

// replicatedUpTo returns the newest log position, up to last, that other nodes are known to have. If the log
// has no such position, it returns the start of the log.
func (d *Database) replicatedUpTo(last walstream.Position) walstream.Position {
	synced := d.Progress.Synced()
	if h := d.handover.Load(); synced >= last.TXID || h != nil && h.end == last {
		return last
	}
	if at, ok := d.TXLog.At(d.Name, synced); ok {
		return at
	}
	return d.TXLog.First(d.Name)
}

// RemoveStaleWAL unlinks the open file's WAL if another file has taken over the path. It logs a failure.
func (d *Database) RemoveStaleWAL() {
	if err := d.File.RemoveStaleWAL(); err != nil {
		d.Logger.Warn("cannot remove the replaced file's WAL; the new file may mix old and new pages",
			"database", d.Name, "path", d.Path, "error", err)
	}
}

// closeIfReplaced closes the database if its file or WAL was removed or replaced. The next open then finds
// the new file and compares it with the log.
func (d *Database) closeIfReplaced(ctx context.Context) error {
	if !d.IsOpen() {
		return nil
	}
	reason := d.checkPath()
	if reason == nil {
		return nil
	}
	d.Logger.Warn("comparing the file at the replica's path with the log and replacing it with the replica", "database", d.Name,
		"path", d.Path, "reason", reason)
	if d.unusable != nil || d.needsLockout() {
		return d.recoverUnusable(ctx)
	}
	if err := d.fenceDisplaced(ctx); err != nil {
		return err
	}
	d.FenceReplaced(ctx)
	d.RemoveStaleWAL()
	// Wait for the replacement to finish before calling Close, because Close stops locking writers out of the
	// new file.
	waitErr := d.AwaitReplacement(ctx)
	// The file's content may no longer be the replica's, so Close must not record it as clean.
	if err := errors.Join(d.Replica.Suspect(), d.Close(ctx)); err != nil {
		return fmt.Errorf("close the replaced replica: %w", err)
	}
	return waitErr
}

// CheckTampering returns an error if the replica was replaced or overwritten. The caller must then call
// [Database.Settle] again. The bool result is true if the caller should verify the whole file: another
// program wrote to it, and CheckTampering found no damage but checked only some of its pages.
func (d *Database) CheckTampering(ctx context.Context) (many bool, err error) {
	if err := d.checkPath(); err != nil {
		return false, err
	}
	if touched, err := d.File.Touched(); err != nil || !touched || d.tableAt(d.TXLog.Last(d.Name)) == nil {
		return false, err
	}
	wrong, err := d.mismatchedPages(ctx, tamperCheckPages)
	if err == nil && len(wrong) == 0 {
		return d.Table.PageCount() > tamperCheckPages, nil
	}
	d.Replica.Distrust()
	if err == nil || unreadable(err) {
		err = fmt.Errorf("%w: it was overwritten", errReplaced)
	}
	return false, err
}

// tamperCheckPages is the maximum number of pages that CheckTampering compares.
const tamperCheckPages = 4096

// fenceIfRowless fences the file and returns true if the file has no rows. Otherwise it returns false.
// Files without rows are common: an application that starts on every host creates its tables wherever they
// are missing.
func (d *Database) fenceIfRowless(ctx context.Context) (bool, error) {
	rowless, err := d.Rowless(ctx)
	if err != nil || !rowless {
		return false, err
	}
	if err := d.Replica.Fence(ctx); err != nil {
		return false, err
	}
	// Check again, because a writer may have inserted rows just before the fence.
	if rowless, err = d.Rowless(ctx); err != nil || !rowless {
		_, back := d.Replica.Unfence(ctx)
		return false, errors.Join(err, back)
	}
	return true, nil
}

// Rowless reports whether the open database has no application rows.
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
	if err := os.MkdirAll(filepath.Dir(d.Path), 0o755); err != nil {
		return fmt.Errorf("create replica directory: %w", err)
	}
	return apply.CreatePlaceholder(d.Path, d.Create.DefaultMode)
}

// Missing reports whether the path has no file, an empty file or a placeholder.
func (d *Database) Missing() bool {
	st, err := os.Stat(d.Path)
	return errors.Is(err, fs.ErrNotExist) || err == nil && st.Size() == 0 || apply.IsPlaceholder(d.Path)
}

// Unadopted reports whether the file has rows but is not replicated yet, that is, the database has no log. A
// file that an application has locked exclusively is assumed to have rows.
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
			// A file that an application has locked cannot be checked, so assume that it has rows.
			reason := sqlitedb.Refused(err)
			return reason == sqlitedb.Exclusive || reason == sqlitedb.NotWAL && !sqlitedb.Rowless(d.Path)
		}
		defer file.Close() // the error can be ignored: nothing was written
	}
	conn, err := file.Conn(ctx)
	if err != nil {
		return false
	}
	defer conn.Close()
	rowless, err := conn.Rowless()
	return err == nil && !rowless
}
