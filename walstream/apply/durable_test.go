package apply_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// fakeLog simulates the transaction log. It remembers how many WAL frames its last sync covered, and
// detects a checkpoint that copies more than that.
type fakeLog struct {
	mu   sync.Mutex
	c    *testReplica
	salt sqlitefile.Salt
	// synced is the length of the WAL, in frames, at the last call to fakeLog.sync.
	synced    uint32
	calls     int
	violation error
}

func (g *fakeLog) sync(context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.c == nil {
		return nil
	}
	g.check()
	h, ok := g.c.db.Index().Header()
	if !ok {
		return nil
	}
	g.salt, g.synced, g.calls = h.Salt, h.MaxFrame, g.calls+1
	// Simulate a slow disk, so that more transactions can be applied during the sync.
	for range 20 {
		if now, ok := g.c.db.Index().Header(); ok && now.MaxFrame > h.MaxFrame+10 {
			break
		}
		time.Sleep(100 * time.Microsecond)
	}
	return nil
}

func (g *fakeLog) check() {
	h, ok := g.c.db.Index().Header()
	copied := g.c.db.Index().Backfill()
	if ok && h.Salt == g.salt && copied > g.synced && g.violation == nil {
		g.violation = errors.New("frames were copied that the log did not have on disk")
	}
}

// No frame is checkpointed before its transaction is durable in the log.
func TestCheckpointWaitsForLog(t *testing.T) {
	testenv.Extended(t, "is slow")
	rng := seeded(t)
	s, first := newSource(t, 1024, ledgerTables...)
	g := &fakeLog{}
	c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) { c.CheckpointFrames, c.SyncLog = 20, g.sync })
	h, _ := c.db.Index().Header()
	g.mu.Lock()
	g.c, g.salt = c, h.Salt
	g.mu.Unlock()
	stop := c.run(t)
	testenv.Eventually(t, "10 checkpoints under load", func() bool {
		c.mustApply(t, s.step(t, transfer(rng)))
		g.mu.Lock()
		defer g.mu.Unlock()
		g.check()
		return g.violation != nil || c.Stats().Checkpoints >= 10
	})
	stop()
	if g.violation != nil {
		t.Fatalf("%v, after %d syncs; %+v", g.violation, g.calls, c.Stats())
	}
}

// TestLogFails checks a replica whose Config.SyncLog callback always fails. Apply must still work, but the
// replica must neither checkpoint nor advance its durable position.
func TestLogFails(t *testing.T) {
	s, first := newSource(t, 1024, "create table t(k integer primary key, v)")
	failing := errors.New("log disk is gone")
	c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) {
		c.CheckpointFrames = 10
		c.SyncLog = func(context.Context) error { return failing }
	})
	stop := c.run(t)
	for range 50 {
		c.mustApply(t, s.step(t, "insert into t values(null, hex(randomblob(300)))"))
	}
	if err := c.Sync(t.Context()); !errors.Is(err, failing) {
		t.Fatalf("got %v", err)
	}
	stop()
	if st := c.Stats(); st.Copied != 0 || c.Durable() != first.Post {
		t.Fatalf("%d frames copied, durable %s", st.Copied, c.Durable())
	}
	if got := shell(t, c.path, "select count(*) from t"); got != "50" {
		t.Fatal(got)
	}
	// Close cannot save the replica's position, because the SyncLog callback always fails in this test.
	// Reopening the replica must therefore report a crash.
	if err := c.Close(t.Context()); !errors.Is(err, failing) {
		t.Fatalf("got %v", err)
	}
	c.db.Close()
	c.table.Close()
	path := c.path
	c.db = nil
	c = open(t, path, nil)
	if c.Start() != apply.StartCrashed || c.Applied() != first.Post {
		t.Fatalf("start %s at %s", c.Start(), c.Applied())
	}
}

// The position is recorded soon after the replica becomes idle.
func TestRecordsWhenIdle(t *testing.T) {
	s, first := newSource(t, 1024, "create table t(k)")
	c := open(t, create(t, t.TempDir(), first), nil)
	c.run(t)
	c.mustApply(t, s.step(t, "insert into t values(1)"))
	testenv.Eventually(t, "the position is recorded", func() bool { return c.Durable() == s.pos })
	if got := c.table.Position(); got != s.pos {
		t.Fatalf("the table is flushed at %s, not %s", got, s.pos)
	}
	testenv.Eventually(t, "the WAL is empty", func() bool { return c.Stats().Frames == 0 })
}
