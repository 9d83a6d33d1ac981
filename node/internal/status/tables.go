package status

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/events"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/rows"
)

// tableTracker determines which tables commits have modified. It combines the numbers of the written pages,
// taken from the log, with a per-database map from pages to tables. While the map is not available, it
// reports events.AnyTable.
//
// A single goroutine uses the tracker. The maps are built in background goroutines.
type tableTracker struct {
	byDatabase map[*database.Database]*tableMap
	builders   sync.WaitGroup
	buildSlot  chan struct{} // semaphore that allows one build at a time
}

// tableMap maps the pages of one database to its tables.
type tableMap struct {
	done  chan struct{} // closed when the build has finished and set the fields below
	names *rows.Names   // nil if the build failed
	at    walstream.Position
	since walstream.Position // position when the build finished; earlier commits are reported as AnyTable
	began time.Time
	took  time.Duration

	unknownPage bool // the last lookup found a page that belongs to no known table
}

func newTableTracker() *tableTracker {
	return &tableTracker{byDatabase: map[*database.Database]*tableMap{}, buildSlot: make(chan struct{}, 1)}
}

// rebuildFactor limits how often the page-to-table map is rebuilt after a failed build, or after a page was
// missing from the map. At least rebuildFactor times the last build's duration must pass between the starts
// of two builds.
const rebuildFactor = 10

// startBuild starts building a database's page-to-table map in the background. If known is nil, it creates a
// new map from the interior b-tree pages only. Otherwise it completes the map known by reading all pages.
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

// readNames returns a new page-to-table map if the given map is nil. Otherwise it completes the given map
// with a full scan.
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
		// Do not rebuild the map yet. The database file may merely be ahead of the log, in which case the next call
		// succeeds.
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
	// Open the snapshot after reading the log, so that it includes the commits just read.
	p, err := openPages(ctx, d, false)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	return l.names.Next(p, written)
}
