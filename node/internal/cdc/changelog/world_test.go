package changelog

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/internal/cdc/cdctest"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
)

// world is a real database, and the log of a node that has its commits.
type world struct{ *cdctest.World }

func newWorld(t *testing.T) *world { return &world{cdctest.New(t)} }

// feed runs a feed until the returned function is called.
func (w *world) feed(dir string) (*Feed, func()) {
	f := New(Config{Dir: dir, Name: "app", Log: w.Log, Database: w, KeepBytes: 1 << 30, KeepFor: 7 * 24 * time.Hour})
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

// consumer is a program that applies events to a database of its own.
type consumer struct {
	*cdctest.Copy
	last string // ID
}

func newConsumer(t *testing.T) *consumer { return &consumer{Copy: cdctest.NewCopy(t)} }

// errReached ends a stream.
var errReached = errors.New("reached")

// until follows until the list says that it is whole up to a position.
func (c *consumer) until(f *Feed, at walstream.Position) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), dbtest.Soon)
	defer cancel()
	err := f.Follow(ctx, c.last, nil, func(e Event) error {
		c.last = e.ID
		c.Take(e.ID, e.Type, e.Data)
		i, err := parseID(e.ID)
		if err != nil {
			return err
		}
		if i.at.Compare(at) >= 0 && i.event == 0 && i.later == 0 && i.place == nil {
			return errReached
		}
		return nil
	})
	if err != errReached {
		c.T.Fatalf("follow up to %v from %s: %v; %+v", at, c.last, err, f.State())
	}
}
