package dbfile

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// TablePath returns the path of the checksum table.
func (d *Database) TablePath() string { return filepath.Join(d.Dir, "pages") }

// openTable opens the table of page checksums and updates it to the newest commit in the transaction log. If
// the table is corrupt or inconsistent with the log, openTable returns an empty table. The checksums are then
// recomputed from the database file when they are needed.
func (d *Database) openTable(ctx context.Context, file *sqlitedb.DB) (*pagesum.Table, error) {
	table, err := pagesum.Open(d.TablePath(), file.PageSize())
	if errors.Is(err, pagesum.ErrPageSize) || errors.Is(err, pagesum.ErrCorrupt) || errors.Is(err, pagesum.ErrVersion) {
		d.Logger.Warn("rebuilding the table of page checksums", "database", d.Name, "reason", err)
		if err := durable.Remove(d.TablePath()); err != nil {
			return nil, err
		}
		table, err = pagesum.Open(d.TablePath(), file.PageSize())
	}
	if err != nil {
		return nil, err
	}
	err = d.replayInto(table)
	switch {
	case errors.Is(err, txlog.ErrNotOnLine), errors.Is(err, txlog.ErrTruncated):
		table.Reset()
		return table, nil
	case err != nil:
		return nil, errors.Join(err, table.Close())
	}
	if end := d.TXLog.Last(d.Name); !end.IsZero() && table.Checksum() != end.Checksum {
		d.Logger.Warn("the table of page checksums does not match the log", "database", d.Name, "position", end)
		table.Reset()
	}
	return table, nil
}

// replayInto brings the stored page checksums up to date from the transaction log. It is idempotent, because a
// crash can leave some checksums already updated.
func (d *Database) replayInto(table *pagesum.Table) error {
	end := d.TXLog.Last(d.Name)
	if end.IsZero() || table.Position() == end {
		return nil
	}
	for txn, err := range d.TXLog.Since(d.Name, table.Position()) {
		if err != nil {
			return fmt.Errorf("update page checksums from the log: %w", err)
		}
		pages := table.PageCount()
		if txn.Kind == walstream.KindPages {
			pages = txn.PageCount
		}
		update := table.Begin(pages, nil)
		for page, err := range txn.Pages {
			if err != nil {
				return fmt.Errorf("update page checksums from the log: %w", err)
			}
			update.Set(page.No, pagesum.Page(page.No, page.Data))
		}
		update.Commit(txn.Post)
	}
	return nil
}

// FlushTable makes the checksum table durable, if the database is open.
func (d *Database) FlushTable(ctx context.Context) error {
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened == nil {
		return nil
	}
	return d.Table.FlushCurrent(func(walstream.Position) error { return d.TXLog.Sync(ctx) })
}

// Rescan rebuilds the checksum table from the file. The database must be fenced.
func (d *Database) Rescan(ctx context.Context) (err error) {
	d.content.Lock()
	defer d.content.Unlock()
	snapshot, err := d.File.Snapshot(ctx, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	at := d.Replica.Applied()
	found, err := d.scan(ctx, snapshot)
	if err != nil {
		return fmt.Errorf("read the pages of the database: %w", err)
	}
	found.Update().Commit(at)
	return nil
}
