package status

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// pageReader implements [rows.Pages] for a database as local readers see it. During a full scan it periodically
// closes its snapshot, so that SQLite can reset the WAL. To limit disk load, it then sleeps for the same
// duration that it held the snapshot. The pages of a full scan may therefore come from different snapshots.
type pageReader struct {
	ctx      context.Context
	database *database.Database
	fullScan bool
	count    uint32
	snapshot *sqlitedb.Snapshot
	close    func() error
	began    time.Time
	ahead    []byte // read-ahead buffer
	first    uint32 // number of the first page in ahead
}

const (
	// maxSnapshotAge is how long a scan of all database pages may keep one read snapshot open. The scan then
	// pauses, so that SQLite can reset the WAL.
	maxSnapshotAge = 100 * time.Millisecond
	readAhead      = 64 // pages per read during a full scan
)

// openPages opens a snapshot of a database. fullScan indicates that the caller will read all pages.
func openPages(ctx context.Context, d *database.Database, fullScan bool) (*pageReader, error) {
	p := &pageReader{ctx: ctx, database: d, fullScan: fullScan}
	if err := p.openSnapshot(); err != nil {
		return nil, err
	}
	p.count = p.snapshot.PageCount()
	return p, nil
}

func (p *pageReader) openSnapshot() (err error) {
	p.snapshot, p.close, err = p.database.View(p.ctx)
	p.began = time.Now()
	return err
}

// PageCount implements [rows.Pages].
func (p *pageReader) PageCount() uint32 { return p.count }

// Page implements [rows.Pages].
func (p *pageReader) Page(no uint32) ([]byte, error) {
	size := int(p.snapshot.PageSize())
	if !p.fullScan {
		b := make([]byte, size)
		return b, p.snapshot.ReadPage(no, b)
	}
	if i := int(no) - int(p.first); p.ahead != nil && i >= 0 && (i+1)*size <= len(p.ahead) {
		return p.ahead[i*size : (i+1)*size], nil
	}
	if took := time.Since(p.began); took > maxSnapshotAge {
		if err := p.close(); err != nil {
			return nil, err
		}
		p.close = func() error { return nil }
		dbfile.AtHalfSpeed(p.ctx, took)
		if err := p.openSnapshot(); err != nil {
			p.close = func() error { return nil }
			return nil, err
		}
	}
	count := min(p.snapshot.PageCount(), no+readAhead-1)
	if no > count {
		return make([]byte, size), nil // the database has shrunk since the scan started
	}
	p.first, p.ahead = no, make([]byte, int(count-no+1)*size)
	if err := p.snapshot.ReadPages(no, p.ahead); err != nil {
		p.ahead = nil
		return nil, err
	}
	return p.ahead[:size], nil
}
