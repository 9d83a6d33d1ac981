package status

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/walstream"
)

// tableTracker determines which tables commits have modified. It reads the numbers of the written pages from
// the transaction log, and looks them up in a per-database map from pages to tables. While that map is not
// available, it reports that any table may have changed (events.AnyTable).
//
// A single goroutine uses the tracker. The maps are built in background goroutines.
type tableTracker struct {
	byDatabase map[*database.Database]*tableMap
	builders   sync.WaitGroup
	buildSlot  chan struct{} // semaphore that lets only one page-to-table map be built at a time
}

// tableMap maps the pages of one database to its tables.
type tableMap struct {
	done  chan struct{} // closed when the goroutine that builds this map has finished
	names *rows.Names   // the page-to-table map; nil if building it failed
	at    walstream.Position
	// The since field is the database's position when this page-to-table map was completed. For earlier
	// commits, the map may assign a page to the wrong table.
	since walstream.Position
	began time.Time
	took  time.Duration

	// unknownPage is true if the last attempt to find which tables were modified hit a page that is missing
	// from this map. A successful attempt clears it. After two such failures in a row, the map may be rebuilt.
	unknownPage bool
}

func newTableTracker() *tableTracker {
	return &tableTracker{byDatabase: map[*database.Database]*tableMap{}, buildSlot: make(chan struct{}, 1)}
}

// A scan of a database finds which table owns each page. If the scan fails or misses a page, it must be
// repeated. rebuildFactor throttles the repeats: the next scan starts no earlier than lastStart +
// rebuildFactor*lastDuration.
const rebuildFactor = 10

// startBuild starts a background scan that maps a database's pages to their tables.
//
// The scan has two modes. With known == nil, it quickly builds a partial map that lacks most overflow pages.
// Otherwise, it reads the whole database to fill the gaps in that partial map.
func (t *tableTracker) startBuild(ctx context.Context, d *database.Database, known *rows.Names) {
	l := &tableMap{done: make(chan struct{}), began: time.Now()}
	t.byDatabase[d] = l
	t.builders.Go(func() {
		defer close(l.done)
		select {
		case t.buildSlot <- struct{}{}:
			defer func() { <-t.buildSlot }()
		case <-ctx.Done():
			return
		}
		begun := time.Now()
		l.at, _ = d.Progress.Position()
		if names, err := readNames(ctx, d, known); err == nil {
			l.names = names
		} else {
			d.Logger.Debug("cannot determine which tables the commits changed", "database", d.Name, "error", err)
		}
		l.since, _ = d.Progress.Position()
		l.took = time.Since(begun)
	})
}

// readNames maps a database's pages to their tables.
//
// Given nil, it quickly builds a new map that lacks most overflow pages. Given an existing map, it completes
// that map by reading the whole database.
func readNames(ctx context.Context, d *database.Database, names *rows.Names) (_ *rows.Names, err error) {
	p, err := openPages(ctx, d, names != nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	if names != nil {
		return names, names.Read(p)
	}
	return rows.NewNames(p, int(p.snapshot.PageSize()))
}

// touched returns the tables that the commits between two positions may have modified.
func (t *tableTracker) touched(ctx context.Context, d *database.Database, last, now walstream.Position) events.Tables {
	l := t.byDatabase[d]
	if l == nil {
		t.startBuild(ctx, d, nil)
		return events.AnyTable
	}
	select {
	case <-l.done:
	default:
		return events.AnyTable
	}
	if l.names == nil {
		if time.Since(l.began) > rebuildFactor*l.took+time.Second {
			t.startBuild(ctx, d, nil)
		}
		return events.AnyTable
	}
	names, err := l.next(ctx, d, now)
	switch {
	case errors.Is(err, rows.ErrUnread) && !l.unknownPage:
		// A commit wrote a page that is missing from the page-to-table map. A newer commit may have moved the
		// page, so the problem may disappear once that commit is processed. Rebuilding the map is expensive, so
		// wait to see whether the next call fails too.
		l.unknownPage = true
		return events.AnyTable
	case errors.Is(err, rows.ErrUnread) && time.Since(l.began) > rebuildFactor*l.took:
		t.startBuild(ctx, d, l.names)
		return events.AnyTable
	case errors.Is(err, rows.ErrUnread):
		return events.AnyTable
	case err != nil:
		t.startBuild(ctx, d, nil)
		return events.AnyTable
	}
	l.at, l.unknownPage = now, false
	if last.IsZero() || last.Compare(l.since) < 0 {
		return events.AnyTable
	}
	return events.TablesOf(names)
}

// next returns the tables that were modified between position l.at and the given position.
func (l *tableMap) next(ctx context.Context, d *database.Database, now walstream.Position) (names []string, err error) {
	written, err := d.TXLog.Written(d.Name, l.at, now)
	if err != nil || len(written) == 0 {
		return nil, err
	}
	// Open the database snapshot after reading the transaction log, so that the snapshot includes the commits
	// just read.
	p, err := openPages(ctx, d, false)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	return l.names.Next(p, written)
}
