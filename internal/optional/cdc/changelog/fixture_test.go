package changelog

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/optional/cdc/cdctest"
	"github.com/lsnode/lsnode/walstream"
)

// fixture is a real database and a transaction log of its commits.
type fixture struct{ *cdctest.Source }

func newFixture(t *testing.T) *fixture { return &fixture{cdctest.New(t)} }

// startFeed runs a [Feed] in dir until the returned function is called or the test ends.
func (w *fixture) startFeed(dir string) (*Feed, func()) {
	return w.startFeedKeeping(dir, 7*24*time.Hour)
}

// startFeedKeeping is like startFeed, with the given retention.
func (w *fixture) startFeedKeeping(dir string, keep time.Duration) (*Feed, func()) {
	return w.startFeedWith(Config{Dir: dir, KeepBytes: 1 << 30, KeepFor: keep})
}

// startFeedWith is like startFeed. It completes cfg with the fixture's name, log and database.
func (w *fixture) startFeedWith(cfg Config) (*Feed, func()) {
	cfg.Name, cfg.Log, cfg.Database = "app", w.Log, cmp.Or(cfg.Database, Database(w))
	f := New(cfg)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); f.Run(ctx) }()
	end := sync.OnceFunc(func() {
		stop()
		<-done
		if err := f.Close(); err != nil {
			w.T.Error(err)
		}
	})
	w.T.Cleanup(end)
	return f, end
}

// consumer applies events to its own database and remembers where to resume.
type consumer struct {
	*cdctest.Copy
	last string // ID of the last event
}

func newConsumer(t *testing.T) *consumer { return &consumer{Copy: cdctest.NewCopy(t)} }

// errReached is returned by a test's Follow callback to stop reading once the test has the events it needs.
var errReached = errors.New("reached")

// followUntil applies events from f until the consumer has every transaction up to the given position.
func (c *consumer) followUntil(f *Feed, at walstream.Position) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), dbtest.Soon)
	defer cancel()
	err := f.Follow(ctx, c.last, nil, func(e Event) error {
		c.last = e.ID
		c.Apply(e.ID, e.Type, e.Data)
		i, err := parseID(e.ID)
		if err != nil {
			return err
		}
		if i.at.Compare(at) >= 0 && i.event == 0 && i.mergedEvent == 0 && i.scan == nil {
			return errReached
		}
		return nil
	})
	if err != errReached {
		c.T.Fatalf("follow up to %v from %s: %v; %+v", at, c.last, err, f.State())
	}
}
