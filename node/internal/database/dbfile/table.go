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

// TablePath is where the table of page checksums is kept.
func (d *Database) TablePath() string { return filepath.Join(d.Dir, "pages") }

// openTable opens the table of page checksums at the log's end. One that can't
// be brought there is made anew, empty: whoever needs it then scans the file.
func (d *Database) openTable(ctx context.Context, file *sqlitedb.DB) (*pagesum.Table, error) {
	table, err := pagesum.Open(d.TablePath(), file.PageSize())
	if errors.Is(err, pagesum.ErrPageSize) || errors.Is(err, pagesum.ErrCorrupt) || errors.Is(err, pagesum.ErrVersion) {
		d.Logger.Warn("the table of page checksums is made anew", "database", d.Name, "reason", err)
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
		d.Logger.Warn("the table of page checksums does not agree with the log", "database", d.Name, "position", end)
		table.Reset()
	}
	return table, nil
}

// replayInto sets the table's entries for every page that the log changed since
// the table was flushed. After a crash some of them are in it already.
func (d *Database) replayInto(table *pagesum.Table) error {
	end := d.TXLog.Last(d.Name)
	if end.IsZero() || table.Position() == end {
		return nil
	}
	for txn, err := range d.TXLog.Since(d.Name, table.Position()) {
		if err != nil {
			return fmt.Errorf("bring page checksums up to the log: %w", err)
		}
		pages := table.PageCount()
		if txn.Kind == walstream.KindPages {
			pages = txn.PageCount
		}
		update := table.Begin(pages, nil)
		for page, err := range txn.Pages {
			if err != nil {
				return fmt.Errorf("bring page checksums up to the log: %w", err)
			}
			update.Set(page.No, pagesum.Page(page.No, page.Data))
		}
		update.Commit(txn.Post)
	}
	return nil
}

// FlushTable makes the table of page checksums durable, if the database is open.
func (d *Database) FlushTable(ctx context.Context) error {
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened == nil {
		return nil
	}
	return d.Table.FlushCurrent(func(walstream.Position) error { return d.TXLog.Sync(ctx) })
}

// Rescan sets the table of page checksums to what the file holds. The database
// is fenced.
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
