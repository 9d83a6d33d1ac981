package database

// The only voter has no other replica from which to fetch a file that is missing when its term starts. If the application
// created a new one, that would become the database and the newest backup. So the file is restored from the archive.

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// ReserveForRestore keeps applications from creating the missing file, and makes the next [Primary] restore it.
func (d *Database) ReserveForRestore() {
	d.awaitsRestore.Store(true)
	if d.CheckVolume() != nil {
		return
	}
	d.Progress.SetState(api.StateRefused, errors.New("the file is missing, and is being restored from the archive"))
	if err := errors.Join(d.clearStrayWAL(), d.CreatePlaceholder()); err != nil {
		d.Logger.Warn("cannot reserve the path of a missing database", "database", d.Name, "path", d.Path, "error", err)
	}
}

// ReserveForMove keeps the application waiting until the next [Primary] has moved and opened the database.
func (d *Database) ReserveForMove() { d.awaitsRestore.Store(true) }

// AwaitsRestore reports whether the primary has yet to open a database after [Database.ReserveForRestore] or
// [Database.ReserveForMove], or if its volume is absent.
func (d *Database) AwaitsRestore() bool {
	return d.awaitsRestore.Load() || d.Move.From() != "" || d.AwaitsVolume()
}

// RestoreFailed reports whether an attempt to restore the missing file has failed, or its volume is absent.
func (d *Database) RestoreFailed() bool { return d.restoreFailed.Load() || d.AwaitsVolume() }

// checkVolume returns an error while the database's volume is absent. With several voters, it ends the term once the
// volume is there, because only a follower or candidate compares a file with the cluster's history.
func (r *Primary) checkVolume() error {
	d := r.Database
	if err := d.CheckVolume(); err != nil {
		return err
	}
	if d.MissedVolume() && !r.Session.Sole() && !d.TXLog.Last(d.Name).IsZero() {
		return r.refuse(errors.New("its volume or link appeared after this node became primary"))
	}
	return nil
}

// restoreReserved restores a database after [Database.ReserveForRestore], unless the operator has supplied a file since.
// It first checks the volume of any database, because without that no file is known to be missing or current, and
// completes a pending move.
func (r *Primary) restoreReserved(ctx context.Context) error {
	if err := r.checkVolume(); err != nil {
		return err
	}
	d := r.Database
	if err := d.CompleteMove(ctx); err != nil {
		return err
	}
	if !d.AwaitsRestore() || !d.Missing() {
		return nil
	}
	if !apply.IsPlaceholder(d.Target()) && !d.restoreFailed.Load() { // An empty volume has been mounted since.
		d.ReserveForRestore()
	}
	done, err := d.FetchLimiter.Acquire(ctx)
	if err != nil {
		return err
	}
	defer done()
	if err := r.Session.Restore(ctx, d); err != nil {
		d.restoreFailed.Store(true)
		return fmt.Errorf("the file is missing and cannot be restored from the archive: %w; to supply it yourself, run "+
			`"lsnode restore %s"; to start with an empty database, run "rm -f PATH; sqlite3 PATH VACUUM"`,
			err, shellword.Arguments(d.Name, "-o PATH --force"))
	}
	return nil
}

// releaseReserved frees the path of a database that was not restored, for example because it was unregistered meanwhile.
func (d *Database) releaseReserved() {
	if !d.AwaitsRestore() {
		return
	}
	if err := d.RemovePlaceholder(); err != nil {
		d.Logger.Warn("cannot free the path of a missing database", "database", d.Name, "error", err)
	}
}

// RebuildFromArchive recreates the missing file at the end of the log, from a restore point and the logged commits that
// follow it. Unlike [Database.RestoreFromArchive], it keeps the log. The file appears complete or not at all.
func (d *Database) RebuildFromArchive(ctx context.Context, authority walstream.Epoch, p *restore.Point) error {
	at, _ := d.TXLog.At(d.Name, p.Position.TXID)
	if at.TXID != p.Position.TXID || at.Checksum != p.Position.Checksum {
		return fmt.Errorf("the archive ends with transaction %d, from which this node's log does not lead to its last transaction, %d",
			uint64(p.Position.TXID), uint64(d.TXLog.Last(d.Name).TXID))
	}
	rest, err := apply.Coalesce(d.TXLog.Since(d.Name, at), 0)
	if err != nil {
		return err
	}
	if rest == nil {
		rest = &walstream.Txn{Header: walstream.Header{Post: at}}
	}
	d.Logger.Warn("the database file is missing; restoring it from the archive", "database", d.Name, "path", d.Path,
		"position", rest.Post, "bytes", p.Plan.Bytes())
	if err := d.Close(ctx); err != nil {
		return err
	}
	return d.restoreOnce(ctx, authority, p, rest)
}

// advanceFile applies txn to a file that is being built, and to its header and page checksums.
func advanceFile(w io.WriterAt, h *walstream.Header, table *pagesum.Table, txn *walstream.Txn) error {
	if h.Post = txn.Post; txn.Kind != walstream.KindPages {
		return nil
	}
	if txn.PageSize != h.PageSize {
		return fmt.Errorf("the page size has changed from %d to %d bytes since the last backup", h.PageSize, txn.PageSize)
	}
	h.PageCount = txn.PageCount
	table.Resize(txn.PageCount)
	for page, err := range txn.Pages {
		if err != nil {
			return err
		}
		if _, err := w.WriteAt(page.Data, int64(page.No-1)*int64(h.PageSize)); err != nil {
			return err
		}
		table.Set(page.No, pagesum.Page(page.No, page.Data))
	}
	return sqlitefile.WriteMark(w, sqlitefile.MarkFenced)
}
