package capture_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// TestFenced checks that Run stops with ErrFenced when another process commits the flag that makes the database
// read-only. The test commits an insert just before the flag. Run reads the two commits as one batch, and must
// reject the whole batch.
func TestFenced(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	// put a frame in the WAL, because Resume below would reject an empty WAL
	shell(t, w.path, "insert into t(v) values(1)")
	w.awaitCaptured()
	if err := w.stop(); err != nil {
		t.Fatal(err)
	}
	before := w.oracle.position()
	w.newCapture(nil)
	if err := w.c.Resume(t.Context()); err != nil {
		t.Fatal(err)
	}
	shell(t, w.path, "insert into log values(1)")
	writeMark(t, w, sqlitefile.MarkFenced)
	err := runUntilError(t, w.c, w.c.Run)
	if !errors.Is(err, capture.ErrFenced) || w.oracle.position() != before {
		t.Fatalf("Run: %v; at %s, was %s", err, w.oracle.position(), before)
	}
	// Two commits in the WAL have not been shipped: the insert, and the commit that set the read-only flag in
	// the database header. The function capture.Uncaptured must count the insert, but no commit that only
	// changes this flag.
	check := func(want int) {
		t.Helper()
		n, proven, err := capture.Uncaptured(t.Context(), w.db, w.c.WALPosition(), w.table)
		if n != want || !proven || err != nil {
			t.Fatalf("%d commits not captured (proven %v, %v), want %d", n, proven, err, want)
		}
	}
	check(1)
	writeMark(t, w, sqlitefile.MarkWAL)
	check(1)
	shell(t, w.path, "insert into log values(2)")
	check(2)
	w.newCapture(nil)
	if err := w.c.Resume(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := w.oracle.position().TXID - before.TXID; got != 2 {
		t.Errorf("%d commits shipped, want 2: the marks are none", got)
	}
	w.run()
	w.finish([]int64{1, 2})
}

// lsnode makes a database writable by clearing a flag in page 1. The function capture.Uncaptured must not count
// that commit as an application commit, even after a checkpoint has copied it into the database file. An
// application's own change to page 1 must be counted.
func TestLiftedMarkCopied(t *testing.T) {
	for want := range 2 {
		t.Run(fmt.Sprint(want), func(t *testing.T) { liftedMarkCopied(t, want) })
	}
}

func liftedMarkCopied(t *testing.T, want int) {
	w := newFixture(t, newDatabase(t))
	checkpoint := func() {
		t.Helper()
		if got := shell(t, w.path, "pragma wal_checkpoint(passive)"); !strings.HasPrefix(got, "0|") {
			t.Fatalf("checkpoint: %s", got)
		}
	}
	shell(t, w.path, "insert into log values(1)")
	writeMark(t, w, sqlitefile.MarkFenced)
	checkpoint()
	wr := newWriter(w)
	if err := wr.Acquire(t.Context()); err != nil {
		t.Fatal(err)
	}
	if done, err := wr.Restart(t.Context(), 1<<20); !done || err != nil {
		t.Fatalf("the WAL has not restarted: %v", err)
	}
	if err := wr.Release(); err != nil {
		t.Fatal(err)
	}
	h, err := w.db.Header(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	page := make([]byte, w.db.PageSize())
	if _, err := w.db.Main().ReadAt(page, int64(w.db.PageSize())); err != nil {
		t.Fatal(err)
	}
	commitPage(t, w, 2, page, h.PageCount)
	if h, err = w.db.Header(t.Context()); err != nil || h.MaxFrame != 1 {
		t.Fatalf("the WAL has %d frames, %v", h.MaxFrame, err)
	}
	id := w.db.Identity()
	place := walstream.WALPosition{BootID: id.BootID, Device: id.Device, Inode: id.Inode, Salt: h.Salt, Frame: h.MaxFrame, FrameCk: h.Cksum}
	s, err := w.db.Snapshot(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	found, err := capture.Scan(t.Context(), s, w.table)
	if err := errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	found.Update().Commit(walstream.Position{Epoch: 1, TXID: 1})
	writeMark(t, w, sqlitefile.MarkWAL)
	if want > 0 {
		shell(t, w.path, "pragma user_version=7")
	}
	checkpoint()
	if n, proven, err := capture.Uncaptured(t.Context(), w.db, place, w.table); n != want || !proven || err != nil {
		t.Errorf("%d commits (proven %v, %v), want %d", n, proven, err, want)
	}
}

// writeMark commits page 1 with the given write version (byte 18). lsnode changes that byte to fence a
// database, which makes it read-only, and to unfence it.
func writeMark(t *testing.T, w *fixture, mark byte) {
	t.Helper()
	var page []byte
	s, err := w.db.Snapshot(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	page = make([]byte, w.db.PageSize())
	if err := s.ReadPage(1, page); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	sqlitefile.SetMark(page, mark)
	commitPage(t, w, 1, page, s.PageCount())
}

// commitPage commits one page with lsnode's own WAL writer.
func commitPage(t *testing.T, w *fixture, no uint32, page []byte, pageCount uint32) {
	t.Helper()
	wr := newWriter(w)
	if err := wr.Acquire(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := wr.Page(no, page); err != nil {
		t.Fatal(err)
	}
	if _, err := wr.Commit(pageCount, true); err != nil {
		t.Fatal(err)
	}
	if err := wr.Release(); err != nil {
		t.Fatal(err)
	}
}

// The spot check of a fenced database needs no SQLite connection, unless another program has modified the file.
func TestBelowFenced(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	if err := w.stop(); err != nil {
		t.Fatal(err)
	}
	writeMark(t, w, sqlitefile.MarkFenced)
	if _, err := w.db.Touched(); err != nil {
		t.Fatal(err)
	}
	h, _ := w.db.Index().Header()
	check := func() ([]uint32, error) { return capture.BelowFenced(t.Context(), w.db, h.MaxFrame, w.table, 16) }
	fenced := testing.AllocsPerRun(3, func() { _, _ = check() })
	connected := testing.AllocsPerRun(3, func() { _, _ = capture.Below(t.Context(), w.db, h.MaxFrame, w.table, 16) })
	if fenced >= connected {
		t.Errorf("%v allocations, and %v with a connection", fenced, connected)
	}
	w.table.Set(2, w.table.Get(3))
	if wrong, err := check(); err != nil || !slices.Equal(wrong, []uint32{2}) {
		t.Errorf("got pages %v and error %v, want page 2", wrong, err)
	}
	if err := w.db.Main().Truncate(0); err != nil {
		t.Fatal(err)
	}
	if _, err := check(); !errors.Is(err, sqlitedb.ErrEmptied) {
		t.Errorf("after a truncation: got %v", err)
	}
}
