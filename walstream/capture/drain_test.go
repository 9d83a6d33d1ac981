package capture_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream/pagesum"
)

// When Drain returns, every commit has been shipped, even though the application keeps trying to write.
func TestDrain(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	wait := startApp(t, appSpec{Path: w.path, Workload: "mixed", Seed: newSeed(t), Checkpoints: 10})
	for range scale(5, 50) {
		w.awaitCommits()
		lock, err := w.c.Drain(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if n := w.uncaptured(); n != 0 {
			t.Errorf("%d commits were not captured (-1: not proven)", n)
		}
		if w.c.Position() != w.oracle.position() {
			t.Errorf("at %s, the sink is at %s", w.c.Position(), w.oracle.position())
		}
		if err := lock.Release(); err != nil {
			t.Fatal(err)
		}
	}
	w.finish(wait().IDs)
}

// Drain returns the context's error if a write transaction stays open past the deadline.
func TestDrainGivesUp(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	writer, err := w.db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := writer.Exec("begin immediate; insert into log values(1)"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
	defer cancel()
	if _, err := w.c.Drain(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("drain: %v", err)
	}
	if err := writer.Exec("commit"); err != nil {
		t.Fatal(err)
	}
	shell(t, w.path, "insert into log values(2)")
	w.finish([]int64{1, 2})
}

// A snapshot taken while the application writes matches the checksum of its position.
func TestSnapshot(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	wait := startApp(t, appSpec{Path: w.path, Workload: "mixed", Seed: newSeed(t), Checkpoints: 10})
	for range scale(8, 80) {
		w.awaitCommits()
		s, pos, table, err := w.c.Snapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		sums := pagesum.New(w.db.PageSize())
		for p, err := range s.Pages(1) {
			if err != nil {
				t.Fatal(err)
			}
			sums.Set(p.No, pagesum.Page(p.No, p.Data))
		}
		if sums.Checksum() != pos.Checksum || table.Checksum() != pos.Checksum || s.PageCount() != table.PageCount() {
			t.Errorf("snapshot has checksum %s and %d pages, table %s and %d, position %s",
				sums.Checksum(), s.PageCount(), table.Checksum(), table.PageCount(), pos)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	w.finish(wait().IDs)
}
