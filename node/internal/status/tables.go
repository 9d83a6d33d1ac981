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

// tables says which tables commits have touched. One goroutine uses it; others learn for it.
//
// What it says of commits rests on the log, which has the numbers of the pages that were written, and on the
// database as readers here see it. It is any table until that is known, and where it can't be.
type tables struct {
	of       map[*database.Database]*learned
	learners sync.WaitGroup
	turn     chan struct{} // holds a token while somebody learns; buffered
}

// learned is what is known of one database.
type learned struct {
	done  chan struct{} // closed once what follows is known
	names *rows.Names   // nil: it could not be learned
	at    walstream.Position
	since walstream.Position // of commits before it nothing is said
	began time.Time
	took  time.Duration

	unread bool // a page was of no table that is known
}

func newTables() *tables {
	return &tables{of: map[*database.Database]*learned{}, turn: make(chan struct{}, 1)}
}

// relearn is how many times as long as it takes nothing is learned anew.
const relearn = 10

// learn begins to learn to which tables a database's pages belong: what interior pages say, or all of them.
func (t *tables) learn(ctx context.Context, d *database.Database, known *rows.Names) {
	l := &learned{done: make(chan struct{}), began: time.Now()}
	t.of[d] = l
	t.learners.Go(func() {
		defer close(l.done)
		select {
		case t.turn <- struct{}{}:
			defer func() { <-t.turn }()
		case <-ctx.Done():
			return
		}
		begun := time.Now()
		l.at, _ = d.Progress.Position()
		if names, err := read(ctx, d, known); err == nil {
			l.names = names
		} else {
			d.Logger.Debug("which tables commits touch is not known", "database", d.Name, "error", err)
		}
		l.since, _ = d.Progress.Position()
		l.took = time.Since(begun)
	})
}

// read reads the pages that names has to know; those of all tables if there is one already.
func read(ctx context.Context, d *database.Database, names *rows.Names) (_ *rows.Names, err error) {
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

// touched returns the tables that the commits between two positions may have touched.
func (t *tables) touched(ctx context.Context, d *database.Database, last, now walstream.Position) events.Tables {
	l := t.of[d]
	if l == nil {
		t.learn(ctx, d, nil)
		return events.AnyTable
	}
	select {
	case <-l.done:
	default:
		return events.AnyTable
	}
	if l.names == nil {
		if time.Since(l.began) > relearn*l.took+time.Second {
			t.learn(ctx, d, nil)
		}
		return events.AnyTable
	}
	names, err := l.next(ctx, d, now)
	switch {
	case errors.Is(err, rows.ErrUnread) && !l.unread:
		l.unread = true // the database may be ahead of the log: then it is known next time
		return events.AnyTable
	case errors.Is(err, rows.ErrUnread) && time.Since(l.began) > relearn*l.took:
		t.learn(ctx, d, l.names)
		return events.AnyTable
	case errors.Is(err, rows.ErrUnread):
		return events.AnyTable
	case err != nil:
		t.learn(ctx, d, nil)
		return events.AnyTable
	}
	l.at, l.unread = now, false
	if last.IsZero() || last.Compare(l.since) < 0 {
		return events.AnyTable
	}
	return events.TablesOf(names)
}

// next returns what was touched since it was asked last.
func (l *learned) next(ctx context.Context, d *database.Database, now walstream.Position) (names []string, err error) {
	written, err := d.TXLog.Written(d.Name, l.at, now)
	if err != nil || len(written) == 0 {
		return nil, err
	}
	p, err := openPages(ctx, d, false) // after the log, so that it has all of that
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	return l.names.Next(p, written)
}
