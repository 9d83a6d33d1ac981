package capture_test

import (
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/capture"
)

// openFiles counts this process's descriptors for the database and its -wal and -shm files.
func openFiles(t *testing.T, path string) (n int) {
	t.Helper()
	fds, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range fds {
		if to, err := os.Readlink("/proc/self/fd/" + fd.Name()); err == nil && strings.HasPrefix(to, path) {
			n++
		}
	}
	return n
}

// testTimeout limits waits in tests. It is generous to allow for a busy machine.
const testTimeout = 2 * time.Minute

// An idle Capture has no SQLite connection open, but it still protects the WAL with a read lock. New commits
// stay in the WAL until they are captured, however often other processes checkpoint.
func TestRest(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	block, unblock := w.sinkBlocker()
	w.start(func(c *capture.Config) { c.RestAfter, c.Poll = time.Millisecond, time.Hour })
	shell(t, w.path, "insert into log values(1)", "pragma wal_checkpoint(truncate)")
	w.awaitCaptured()
	rested := func() bool { return openFiles(t, w.path) == 3 }
	testenv.Eventually(t, "only the three files are open", rested)

	block()
	// Commit and checkpoint repeatedly while shipping is blocked. No WAL restart may overwrite the new frames.
	shell(t, w.path, "insert into log values(2)", "pragma wal_checkpoint(passive)", "insert into log values(3)")
	shell(t, w.path, "pragma wal_checkpoint(passive)", "insert into log values(4)", "pragma wal_checkpoint(passive)")
	if h, ok := w.db.Index().Header(); !ok || h.MaxFrame < 3 {
		t.Errorf("the WAL has %d frames, although three commits are not captured", h.MaxFrame)
	}
	unblock()
	w.awaitCaptured()
	testenv.Eventually(t, "it rests again", rested)
	w.finish([]int64{1, 2, 3, 4})
}

// An idle Capture can be stopped and resumed, and Drain and Snapshot work afterwards. After Close, Drain
// returns ErrNotResumed.
func TestRestEnds(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	rest := func(c *capture.Config) { c.RestAfter = time.Millisecond }
	w.start(rest)
	for range 3 {
		shell(t, w.path, "pragma wal_checkpoint(truncate)")
		testenv.Eventually(t, "only the three files are open", func() bool { return openFiles(t, w.path) == 3 })
		if err := w.stop(); err != nil {
			t.Fatal(err)
		}
		w.start(rest)
	}
	lock, err := w.c.Drain(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Release(); err != nil {
		t.Fatal(err)
	}
	s, pos, _, err := w.c.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil || pos != w.c.Position() {
		t.Errorf("snapshot at %s, %v; the capture is at %s", pos, err, w.c.Position())
	}
	shell(t, w.path, "insert into log values(1)")
	w.finish([]int64{1})
	if _, err := w.c.Drain(t.Context()); !errors.Is(err, capture.ErrNotResumed) {
		t.Errorf("after it was closed: %v", err)
	}
}

// busySink reports that it is busy until released is set, and counts the queries.
type busySink struct {
	capture.Sink
	queries  atomic.Int64
	released atomic.Bool
}

func (s *busySink) Busy() bool {
	s.queries.Add(1)
	return !s.released.Load()
}

func TestBusySinkPostponesIdleCheckpoint(t *testing.T) {
	w, sink := newFixture(t, newDatabase(t)), new(busySink)
	w.start(func(c *capture.Config) {
		c.RestAfter, c.Poll, sink.Sink, c.Sink = time.Millisecond, time.Millisecond, c.Sink, sink
		c.Busy = sink.Busy
	})
	shell(t, w.path, "insert into log values(1)")
	w.awaitCaptured()
	copied := func() bool {
		h, ok := w.db.Index().Header()
		return ok && w.db.Index().Backfill() == h.MaxFrame
	}
	sink.queries.Store(0)
	testenv.Eventually(t, "the idle database is polled", func() bool { return copied() || sink.queries.Load() > 2 })
	if copied() {
		t.Fatal("the WAL was checkpointed while the sink was busy")
	}
	sink.released.Store(true)
	testenv.Eventually(t, "the WAL is checkpointed", copied)
	w.finish([]int64{1})
}
