package database

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// imageOf returns the current content of a database.
func imageOf(t *testing.T, path string) dbfile.Content {
	t.Helper()
	pages, sums := dbtest.Content(t, path)
	return dbfile.Content{Pages: pages, Sums: sums}
}

// rollBack rolls the node's database back to the given content.
func (s *testNode) rollBack(to dbfile.Content) (int, error) {
	s.t.Helper()
	return s.d.RollBack(s.t.Context(), to, func(walstream.Position) error { return nil }, func() bool { return true })
}

// Restoring a live database to an earlier state takes a single commit, whether the database grows or shrinks.
// That commit does not disturb readers, and replicates like any other.
func TestPutBack(t *testing.T) {
	t.Parallel()
	primary, follower := newTestNode(t), newTestNode(t)
	dbtest.CreateTable(t, primary.path)
	defer primary.lead(1)()
	app := dbtest.NewApplication(t, primary.path)
	app.Insert(1, 2)
	small := imageOf(t, primary.path)
	app.Run("CREATE TABLE u(a); INSERT INTO u SELECT zeroblob(5000) FROM generate_series(1,300); INSERT INTO t VALUES(3);")
	large := imageOf(t, primary.path)
	app.Run("DROP TABLE u; VACUUM; INSERT INTO t VALUES(4);")
	reader := dbtest.NewApplication(t, primary.path)
	reader.Run("BEGIN;")
	dbtest.WantOutput(t, reader.Run("SELECT group_concat(a,' ') FROM t;"), "1 2 3 4")
	for _, step := range []struct {
		to        dbfile.Content
		rows      string
		tables, u string
	}{{large, "1 2 3", "2", "300"}, {small, "1 2", "1", ""}, {large, "1 2 3", "2", "300"}} {
		primary.reach(3)
		before, err := primary.d.Flush(t.Context()) // Wait until every commit is in the log.
		testenv.Must(t, err)
		written, err := primary.rollBack(step.to)
		testenv.Must(t, err)
		after := primary.reach(before.TXID + 1)
		if after.TXID != before.TXID+1 || written == 0 {
			t.Errorf("%d pages took it from %s to %s", written, before, after)
		}
		// An existing connection sees the restored rows and schema.
		dbtest.WantOutput(t, app.Run("SELECT group_concat(a,' ') FROM t;"), step.rows)
		dbtest.WantOutput(t, app.Run("SELECT count(*) FROM sqlite_schema;"), step.tables)
		if step.u != "" {
			dbtest.WantOutput(t, app.Run("SELECT count(*) FROM u;"), step.u)
		}
		dbtest.WantRows(t, primary.path, step.rows)
		follower.follow(primary, 1, timelineOf(), after)
		dbtest.WantRows(t, follower.path, step.rows)
		if got := follower.d.TXLog.Last("app"); got != after {
			t.Errorf("the follower is at %s, the primary at %s", got, after)
		}
	}
	dbtest.WantOutput(t, reader.Run("SELECT group_concat(a,' ') FROM t;"), "1 2 3 4")
	app.Insert(9)
	dbtest.WantRows(t, primary.path, "1 2 3 9")
}

// TestPutBackForgetsNoSchema checks that restoring a live database to an earlier state does not leave
// connections with a stale schema. One connection caches a table's definition and then sits idle. Meanwhile the
// restore removes the table, and an application re-creates it with other columns. The idle connection's next
// statement must use the new definition.
func TestPutBackForgetsNoSchema(t *testing.T) {
	t.Parallel()
	primary := newTestNode(t)
	dbtest.CreateTable(t, primary.path)
	defer primary.lead(1)()
	app := dbtest.NewApplication(t, primary.path)
	app.Insert(1)
	earlier := imageOf(t, primary.path)
	app.Run("CREATE TABLE u(a, b); INSERT INTO u VALUES('a','b');")
	idle := dbtest.NewApplication(t, primary.path)
	dbtest.WantOutput(t, idle.Run("SELECT * FROM u;"), "a|b")
	_, err := primary.rollBack(earlier)
	testenv.Must(t, err)
	app.Run("CREATE TABLE u(x, a, b, y);")
	dbtest.WantOutput(t, idle.Run("INSERT INTO u(a, b) VALUES('a','b'); SELECT x IS NULL, a, b FROM u;"), "1|a|b")
	dbtest.WantRows(t, primary.path, "1")
}

// A failed rollback changes nothing, and writers can continue. A rollback waits for an open write
// transaction and commits after it.
func TestPutBackWaitsAndFails(t *testing.T) {
	t.Parallel()
	primary := newTestNode(t)
	dbtest.CreateTable(t, primary.path)
	defer primary.lead(1)()
	app := dbtest.NewApplication(t, primary.path)
	app.Run("CREATE TABLE u(a); INSERT INTO u SELECT zeroblob(5000) FROM generate_series(1,300);")
	app.Insert(1)
	earlier := imageOf(t, primary.path)
	app.Run("DELETE FROM u;")
	app.Insert(2)

	cut := dbfile.Content{Pages: strings.NewReader("SQLite format 3\x00"), Sums: earlier.Sums}
	if _, err := primary.rollBack(cut); err == nil {
		t.Error("an image that ends at once was taken")
	}
	other := pagesum.New(4096)
	for no := uint32(1); no <= earlier.Sums.PageCount(); no++ {
		other.Set(no, earlier.Sums.Get(no))
	}
	other.Set(other.PageCount(), walstream.ChecksumFlag|1)
	if _, err := primary.rollBack(dbfile.Content{Pages: earlier.Pages, Sums: other}); err == nil || !strings.Contains(err.Error(), "differs from the restored page") {
		t.Errorf("an image with another last page: %v", err)
	}
	no := errors.New("not now")
	if _, err := primary.d.RollBack(t.Context(), earlier, func(walstream.Position) error { return no }, func() bool { return true }); !errors.Is(err, no) {
		t.Errorf("%v, want %v", err, no)
	}
	if _, err := primary.d.RollBack(t.Context(), earlier, func(walstream.Position) error { return nil }, func() bool { return false }); !errors.Is(err, dbfile.ErrDeposed) {
		t.Errorf("without a lease: %v", err)
	}
	if _, err := primary.rollBack(dbfile.Content{Pages: earlier.Pages, Sums: pagesum.New(8192)}); !errors.Is(err, api.ErrRefused) {
		t.Errorf("another page size: %v", err)
	}
	app.Insert(3)
	dbtest.WantRows(t, primary.path, "1 2 3")
	at := primary.reach(6)

	app.Run("BEGIN IMMEDIATE; INSERT INTO t VALUES(4);")
	var left walstream.Position
	done := make(chan error, 1)
	go func() {
		_, err := primary.d.RollBack(t.Context(), earlier, func(p walstream.Position) error { left = p; return nil }, func() bool { return true })
		done <- err
	}()
	select {
	case err := <-done:
		t.Fatalf("it did not wait for the writer: %v", err)
	case <-t.Context().Done():
	case <-afterBusy(primary):
	}
	app.Run("COMMIT;")
	testenv.Must(t, <-done)
	if left.TXID != at.TXID+1 {
		t.Errorf("it left %s, want the commit after %s", left, at)
	}
	dbtest.WantRows(t, primary.path, "1")
	dbtest.WantOutput(t, app.Run("SELECT count(*) FROM u;"), "300")
}

// afterBusy returns a channel that is closed once a process is waiting for the write lock.
func afterBusy(s *testNode) <-chan struct{} {
	waits := make(chan struct{})
	go func() {
		defer close(waits)
		s.until("waiting for the writer", func() bool {
			out, err := os.ReadFile("/proc/locks")
			shm, err2 := os.Stat(s.path + "-shm")
			if errors.Join(err, err2) != nil {
				return false
			}
			// /proc/locks identifies files by inode number. Look only for locks on the -shm file.
			inode := fmt.Sprintf(":%d ", shm.Sys().(*syscall.Stat_t).Ino)
			for line := range strings.Lines(string(out)) {
				if strings.Contains(line, "-> OFDLCK") && strings.Contains(line, inode) {
					return true
				}
			}
			return false
		})
	}()
	return waits
}

// Close waits for a rollback in progress, so that the rollback never uses closed files.
func TestClosedBesidePutBack(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	stop := s.lead(1)
	holds, ended, closed := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	repaired, image := make(chan error, 1), imageOf(t, s.path)
	go func() {
		_, err := s.d.RollBack(t.Context(), image, func(walstream.Position) error { close(holds); <-ended; return nil }, always)
		repaired <- err
	}()
	dbtest.Within(t, holds, "who writes")
	stop()
	go func() { closed <- s.d.Close(context.Background()) }()
	select {
	case <-closed:
		t.Error("the file was closed under who writes")
	case <-time.After(50 * time.Millisecond):
	}
	close(ended)
	if err := <-repaired; !errors.Is(err, api.ErrNotServed) {
		t.Errorf("what was cut off: %v", err)
	}
	testenv.Must(t, <-closed)
}
