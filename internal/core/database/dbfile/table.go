package dbfile

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/txlog"
)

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
	err = d.History.replayInto(table)
	switch {
	case errors.Is(err, txlog.ErrNotOnTimeline), errors.Is(err, txlog.ErrTruncated):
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

// FlushTable makes the checksum table durable, if the database is open.
func (d *Database) FlushTable(ctx context.Context) error {
	d.content.Lock()
	defer d.content.Unlock()
	if !d.state.isOpen() {
		return nil
	}
	return d.Table.FlushCurrent(func(walstream.Position) error { return d.TXLog.Sync(ctx) })
}

// differingPages returns the pages of the table "want" that have another checksum in "have", or none.
func differingPages(have, want *pagesum.Table) (pages []uint32) {
	for no, count := uint32(1), want.PageCount(); no <= count; no++ {
		if have.Get(no) != want.Get(no) {
			pages = append(pages, no)
		}
	}
	return pages
}

// FileSums computes the checksums of the pages that the fenced file has now, for a repair. The checksum table
// keeps describing the log until [Database.BeginRepair].
func (d *Database) FileSums(ctx context.Context) (*pagesum.Table, error) {
	defer d.LockContent()()
	return d.inspect.readSums(ctx)
}

// Rescan rebuilds the checksum table from the file. The database must be fenced.
func (d *Database) Rescan(ctx context.Context) error {
	d.content.Lock()
	defer d.content.Unlock()
	sums, err := d.inspect.readSums(ctx)
	if err == nil {
		d.setSumsLocked(sums)
	}
	return err
}

// setSumsLocked makes the checksum table equal to sums. The caller holds d.content.
func (d *Database) setSumsLocked(sums *pagesum.Table) {
	update := d.Table.Begin(sums.PageCount(), nil)
	for _, no := range differingPages(d.Table, sums) {
		update.Set(no, sums.Get(no))
	}
	update.Commit(d.replica.Applied())
}
