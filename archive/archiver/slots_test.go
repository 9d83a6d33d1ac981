package archiver

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
)

// slowNode counts the jobs that reach its fsyncs and its store. The store and the cluster never respond.
type slowNode struct {
	*world
	fsync           time.Duration
	synced, sending atomic.Int64
}

func (n *slowNode) Majority(ctx context.Context, _ string) (walstream.Position, error) {
	n.synced.Add(1)
	backoff.Sleep(ctx, n.fsync)
	return walstream.Position{}, nil
}

func (n *slowNode) Store(ctx context.Context) (store.Store, error) {
	n.sending.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

func (n *slowNode) Tell(ctx context.Context, _ string, _ Report) error {
	n.synced.Add(1)
	<-ctx.Done()
	return ctx.Err()
}

func TestOnlySlowFsyncsOverlapBeyondTheUploadLimit(t *testing.T) {
	commit := func(d *Database) { d.Touch(1) }
	report := func(d *Database) {
		d.plan.found(1, walstream.Position{Epoch: 1, TXID: 1}, time.Now())
		d.a.scheduleLocked(d, time.Now())
	}
	for name, c := range map[string]struct {
		due             func(*Database)
		fsync           time.Duration
		synced, sending int64
	}{
		"fast disk":    {commit, time.Millisecond, 4, 4},
		"slow disk":    {commit, time.Second, 64, 4},
		"slow reports": {report, 0, 64, 0},
	} {
		inWorld(t, func(w *world) {
			n := &slowNode{world: w, fsync: c.fsync}
			a := New(Config{Log: w.log, Node: n, Policy: testPolicy(), Epoch: 1, Logger: slog.New(slog.DiscardHandler)})
			a.running[laneMaintenance] = laneConcurrency[laneMaintenance] // so that only uploads use the store
			for i := range 200 {
				c.due(a.Database(fmt.Sprint("tenant", i)))
			}
			ctx, cancel := context.WithCancel(w.t.Context())
			defer cancel()
			go a.Run(ctx)
			time.Sleep(10 * time.Second)
			if got := n.synced.Load(); got != c.synced {
				w.t.Errorf("%s: %d jobs have begun their fsyncs, want %d", name, got, c.synced)
			}
			if got := n.sending.Load(); got != c.sending {
				w.t.Errorf("%s: %d jobs use the store, want %d", name, got, c.sending)
			}
		})
	}
}
