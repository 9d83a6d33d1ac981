package capture_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// runUntilError calls run, closes the capture, and returns run's error. It fails the test if run takes 20
// seconds.
func runUntilError(t *testing.T, c *capture.Capture, run func(context.Context) error) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	err := run(ctx)
	if cerr := c.Close(); cerr != nil {
		t.Error(cerr)
	}
	if ctx.Err() != nil {
		t.Fatal("Run did not notice anything")
	}
	return err
}

// newRebasedFixture returns a fixture whose Capture has already shipped the initial content of the database.
// The Capture is not running, so it does not poll for new commits.
func newRebasedFixture(t *testing.T, change func(*capture.Config)) *fixture {
	w := newFixture(t, newDatabase(t))
	w.newCapture(change)
	if _, err := w.c.Rebase(t.Context()); err != nil {
		t.Fatal(err)
	}
	return w
}

// When the Sink fails, capture does not advance, and ships the same commits again.
func TestSinkFails(t *testing.T) {
	w := newRebasedFixture(t, nil)
	before, table, broken := w.c.Position(), w.table.Checksum(), errors.New("the disk is full")
	var refused []walstream.Header
	w.oracle.fail = func(x *walstream.Txn) error {
		refused = append(refused, x.Header)
		return broken
	}
	shell(t, w.path, "insert into log values(1)", "create table x(a)")
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		err := w.c.Run(ctx)
		cancel()
		if !errors.Is(err, broken) {
			t.Fatalf("Run: %v", err)
		}
		if w.c.Position() != before || w.table.Checksum() != table {
			t.Fatalf("position %s, was %s; table %s, was %s", w.c.Position(), before, w.table.Checksum(), table)
		}
	}
	shell(t, w.path, "insert into log values(2)")
	w.oracle.fail = nil
	w.run()
	w.finish([]int64{1, 2})
	for _, h := range refused {
		if h.Pre != before || h.Post != refused[0].Post {
			t.Errorf("shipped %s to %s, the first time to %s", h.Pre, h.Post, refused[0].Post)
		}
	}
}

// A blocked Sink does not block the application, and no commit is lost even if the application checkpoints
// meanwhile.
func TestSinkBlocks(t *testing.T) {
	w := newRebasedFixture(t, nil)
	unblock := make(chan struct{})
	w.oracle.fail = func(*walstream.Txn) error { <-unblock; return nil }
	w.run()
	r := startApp(t, appSpec{Path: w.path, Workload: "mixed", Txns: 200, Seed: newSeed(t), Auto: 20})()
	close(unblock)
	w.finish(r.IDs)
}

// TestResumeUnderLoad repeatedly stops and resumes capturing while an application commits and checkpoints. The
// checkpoints must not be mistaken for writes that bypass SQLite.
func TestResumeUnderLoad(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	wait := startApp(t, appSpec{Path: w.path, Workload: "mixed", Seed: newSeed(t), Auto: 5})
	w.awaitCommits()
	for range scale(100, 2000) {
		if err := w.stop(); err != nil {
			t.Fatal(err)
		}
		w.newCapture(nil)
		err := w.c.Resume(t.Context())
		if gap := new(capture.Discontinuity); errors.As(err, &gap) {
			_, err = w.c.Rebase(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		w.run()
	}
	w.finish(wait().IDs)
}

// Resume checks a sample of pages for damage. That check must not report the pages that a concurrent VACUUM has
// changed or removed from the file.
func TestResumeDuringVacuum(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	shell(t, w.path, "insert into t(v) select randomblob(3000) from generate_series(1, 300)", "delete from t", "pragma wal_checkpoint(truncate)")
	w.start(func(c *capture.Config) { c.NoCheckpoint = true })
	shell(t, w.path, "insert into log values(1)")
	w.awaitCaptured()
	header, err := w.db.Header(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := w.stop(); err != nil {
		t.Fatal(err)
	}
	if got := shell(t, w.path, "vacuum", "pragma wal_checkpoint"); !strings.HasPrefix(got, "0|") {
		t.Fatal(got)
	}
	if now, err := w.db.Header(t.Context()); err != nil || now.PageCount >= header.PageCount/2 {
		t.Fatalf("%d pages, before %d: %v", now.PageCount, header.PageCount, err)
	}
	w.newCapture(nil)
	if err := capture.Sample(w.c, t.Context(), header); err != nil {
		t.Error(err)
	}
	w.start(nil)
	w.finish([]int64{1})
}

// A Flush that races with a WAL restart does not lose the first frames of the new WAL.
func TestFlushAtRestart(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	// Turn off fsync to speed up commits and checkpoints. The WAL then restarts more often, which gives the
	// race more chances to occur.
	wait := startApp(t, appSpec{Path: w.path, Workload: "small", Sync: "OFF", Auto: 2})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	var flushes atomic.Int64
	go func() {
		for ctx.Err() == nil {
			if _, err := w.c.Flush(ctx); err != nil && ctx.Err() == nil {
				done <- err
				return
			}
			flushes.Add(1)
			time.Sleep(10 * time.Microsecond) // leave CPU time for the application
		}
		done <- nil
	}()
	for n := 100; n <= scale(300, 20000); n += 100 {
		testenv.Eventually(t, "flushes and restarts of the WAL", func() bool {
			return len(done) > 0 || flushes.Load() >= int64(n) && w.c.Stats().Restarts >= uint64(n)
		})
	}
	r := wait()
	stop()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	t.Logf("%d commits, %d flushes, %+v", len(r.IDs), flushes.Load(), w.c.Stats())
	w.finish(r.IDs)
}

// Commits are still shipped when readers occupy all of SQLite's read marks. After those readers finish, our own
// read lock must not block the application's checkpoints.
func TestAllMarksInUse(t *testing.T) {
	w := newRebasedFixture(t, nil)
	for _, sql := range []string{"insert into log values(1)", "pragma wal_checkpoint"} { // leaves capture with read lock 0
		shell(t, w.path, sql)
		if _, err := w.c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	var readers []*sqlitedb.Conn
	for i := range sqlitefile.ReadLocks - 1 {
		shell(t, w.path, fmt.Sprintf("insert into log values(%d)", i+2))
		c, err := w.db.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := c.BeginRead(); err != nil {
			t.Fatal(err)
		}
		readers = append(readers, c)
	}
	for i := 1; i < sqlitefile.ReadLocks; i++ {
		if _, used := w.db.Index().ReadMark(i); !used {
			t.Fatalf("mark %d is not in use", i)
		}
	}
	w.run()
	w.awaitCaptured()
	for _, c := range readers {
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for _, mode := range []string{"full", "restart", "truncate"} {
		if got := shell(t, w.path, "pragma wal_checkpoint("+mode+")"); !strings.HasPrefix(got, "0|") {
			t.Errorf("checkpoint %s: %s", mode, got)
		}
	}
	w.finish([]int64{1, 2, 3, 4, 5})
}

// Transactions larger than MemoryBytes, whose pages are reread from the WAL, are captured correctly while the
// application keeps writing.
func TestLarge(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(func(c *capture.Config) { c.MemoryBytes = 20000 })
	r := startApp(t, appSpec{Path: w.path, Workload: "mixed", Txns: scale(100, 1000), Seed: newSeed(t), Checkpoints: 9})()
	w.finish(r.IDs)
}

// A long-running reader does not prevent capture, and the WAL shrinks after the reader finishes.
func TestForeignReader(t *testing.T) {
	testenv.Extended(t, "is slow")
	path := newDatabase(t)
	w := newFixture(t, path)
	w.start(func(c *capture.Config) { c.CheckpointFrames, c.ForceFrames = 50, 200 })
	reader, err := w.db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	shell(t, path, "insert into t(v) values(1)")
	if err := reader.BeginRead(); err != nil {
		t.Fatal(err)
	}
	r := startApp(t, appSpec{Path: path, Workload: "small", Txns: 2000, Auto: -1})()
	w.awaitCaptured()
	if n := w.c.Stats().WALFrames; n < 2000 {
		t.Errorf("the WAL has %d frames although a reader holds it", n)
	}
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}
	wait := startApp(t, appSpec{Path: path, Workload: "small", Auto: -1, Writer: 1, PauseMicros: 200})
	testenv.Eventually(t, "the WAL is short again", func() bool { return w.c.Stats().WALFrames <= 2000 })
	ids := append(r.IDs, wait().IDs...)
	w.finish(ids)
}

// Run notices when the database file is replaced, removed or renamed, or its WAL is removed.
func TestReplaced(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(t *testing.T, path string) error
		gone bool
	}{
		{"renamed over", func(t *testing.T, path string) error {
			copyFile(t, newDatabase(t), path+".new")
			return os.Rename(path+".new", path)
		}, false},
		{"removed", func(_ *testing.T, path string) error { return os.Remove(path) }, true},
		{"renamed away", func(_ *testing.T, path string) error { return os.Rename(path, path+".old") }, true},
		{"WAL removed", func(_ *testing.T, path string) error { return os.Remove(path + "-wal") }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newRebasedFixture(t, nil)
			err := runUntilError(t, w.c, func(ctx context.Context) error {
				go func() {
					// Run must notice the change whether it happens before or after Run starts.
					if err := c.do(t, w.path); err != nil {
						t.Error(err)
					}
				}()
				return w.c.Run(ctx)
			})
			if !errors.Is(err, capture.ErrReplaced) || errors.Is(err, fs.ErrNotExist) != c.gone {
				t.Errorf("Run: %v", err)
			}
		})
	}
}

// Run detects content written to the file without SQLite, and Rebase captures it.
func TestRewritten(t *testing.T) {
	w := newRebasedFixture(t, func(c *capture.Config) { c.Poll = time.Hour })
	other := newDatabase(t)
	shell(t, other, "create table other(a)", "pragma wal_checkpoint(truncate)")
	copied := make(chan struct{})
	err := runUntilError(t, w.c, func(ctx context.Context) error {
		go func() {
			defer close(copied)
			shell(t, w.path, "insert into t(v) values(1)")
			w.awaitCaptured()
			shell(t, w.path, "pragma wal_checkpoint(truncate)")
			// Copy in a separate process. Closing the database file in the test process would drop that
			// process's POSIX locks on it.
			if out, err := exec.Command("cp", other, w.path).CombinedOutput(); err != nil {
				t.Errorf("cp: %v: %s", err, out)
			}
		}()
		return w.c.Run(ctx)
	})
	if !errors.Is(err, capture.ErrRewritten) {
		t.Fatalf("Run: %v", err)
	}
	<-copied // Run may have returned before cp finished
	// The cp command changed the database's size without updating the wal-index. SQLite keeps using the size in
	// the wal-index while any process has the database open. Close and reopen the database to discard that
	// outdated size.
	if err := w.db.Close(); err != nil {
		t.Fatal(err)
	}
	w.openDB()
	w.newCapture(nil)
	if n, err := w.c.Rebase(t.Context()); err != nil || n == 0 {
		t.Fatalf("rebase: %d pages, %v", n, err)
	}
	w.run()
	w.finish(nil)
}

// After capture is started again with a higher epoch, the next commit is shipped with that epoch and the next
// TXID.
func TestNextEpoch(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	shell(t, w.path, "insert into log values(1)")
	w.awaitCaptured()
	if err := w.stop(); err != nil {
		t.Fatal(err)
	}
	shell(t, w.path, "insert into log values(2)")
	last := w.oracle.position()
	w.start(func(c *capture.Config) { c.Epoch = 7 })
	w.awaitCaptured()
	if p := w.oracle.position(); p.Epoch != 7 || p.TXID != last.TXID+1 {
		t.Errorf("at %s after %s", p, last)
	}
	w.finish([]int64{1, 2})
}

// Many databases can share one Watcher, and each is captured without waiting for a poll.
func TestManyDatabases(t *testing.T) {
	testenv.Extended(t, "is slow")
	watcher, err := filewatch.NewWatcher()
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	ctx, cancel := context.WithCancel(context.Background())
	go func() { done <- watcher.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	var worlds []*fixture
	for range 10 {
		w := newFixture(t, newDatabase(t))
		w.start(func(c *capture.Config) { c.Watcher, c.Poll = watcher, time.Hour })
		worlds = append(worlds, w)
	}
	for i := range 3 {
		for _, w := range worlds {
			shell(t, w.path, fmt.Sprintf("insert into log values(%d)", i+1))
		}
	}
	for _, w := range worlds {
		w.finish([]int64{1, 2, 3})
	}
}

// New rejects an invalid Config, and Run returns ErrNotResumed if it is called on a Capture that has not been
// initialized with Resume.
func TestMisuse(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.newCapture(nil)
	if err := w.c.Run(t.Context()); !errors.Is(err, capture.ErrNotResumed) {
		t.Errorf("Run: %v", err)
	}
	good := capture.Config{DB: w.db, Name: "app", Epoch: 1, Table: w.table, Sink: w.oracle}
	for name, change := range map[string]func(*capture.Config){
		"no name":   func(c *capture.Config) { c.Name = "" },
		"no epoch":  func(c *capture.Config) { c.Epoch = 0 },
		"no table":  func(c *capture.Config) { c.Table = nil },
		"page size": func(c *capture.Config) { c.Table = pagesum.New(512) },
	} {
		cfg := good
		change(&cfg)
		if _, err := capture.New(cfg); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// Run fails if the last frame's page number, database size, salt or checksum is damaged.
func TestDamagedFrames(t *testing.T) {
	for _, at := range []int64{0, 4, 8, 16} { // offsets in the WAL frame header: page number, database size, salt and checksum
		w := newRebasedFixture(t, nil)
		shell(t, w.path, "insert into log values(1)", "insert into log values(2)")
		h, ok := w.db.Index().Header()
		if !ok {
			t.Fatal("torn header")
		}
		off := sqlitefile.FrameOffset(h.MaxFrame, w.db.PageSize()) + at
		var b [4]byte
		if _, err := w.db.Wal().ReadAt(b[:], off); err != nil {
			t.Fatal(err)
		}
		if at == 0 {
			clear(b[:])
		} else {
			binary.BigEndian.PutUint32(b[:], binary.BigEndian.Uint32(b[:])+1)
		}
		if _, err := w.db.Wal().WriteAt(b[:], off); err != nil {
			t.Fatal(err)
		}
		err := runUntilError(t, w.c, w.c.Run)
		if err == nil || !strings.Contains(err.Error(), "does not match the wal-index") {
			t.Errorf("byte %d of the frame header changed: Run: %v", at, err)
		}
	}
}

// If another file is renamed over the database, SQLite combines that file with the old WAL. Commits made in
// this corrupt state must not be shipped.
func TestMixtureIsNotShipped(t *testing.T) {
	w := newRebasedFixture(t, nil)
	before := w.c.Position()
	copyFile(t, newDatabase(t), w.path+".new")
	if err := os.Rename(w.path+".new", w.path); err != nil {
		t.Fatal(err)
	}
	wait := startApp(t, appSpec{Path: w.path, Workload: "small", PauseMicros: 1000, Writer: 1, Seed: newSeed(t)})
	testenv.Eventually(t, "it is noticed", func() bool {
		lock, err := w.c.Drain(t.Context())
		if err == nil {
			err = lock.Release()
		}
		return errors.Is(err, capture.ErrReplaced)
	})
	wait()
	if got := w.c.Position(); got != before {
		t.Errorf("shipped up to %s, from %s on", got, before)
	}
}

// The test renames another file over the database. An application then reads the new file but commits to the
// old WAL, so its commits may mix pages of both databases. Those commits must not be shipped, even after the
// test has removed the old WAL.
func TestMixtureIsNotShippedAfterWALIsRemoved(t *testing.T) {
	w := newRebasedFixture(t, nil)
	before := w.c.Position()
	copyFile(t, newDatabase(t), w.path+".new")
	if err := os.Rename(w.path+".new", w.path); err != nil {
		t.Fatal(err)
	}
	header, _ := w.db.Index().Header()
	wait := startApp(t, appSpec{Path: w.path, Workload: "small", PauseMicros: 1000, Writer: 1, Seed: newSeed(t)})
	defer wait()
	testenv.Eventually(t, "the application commits to the old WAL", func() bool {
		now, ok := w.db.Index().Header()
		return ok && now != header && now.MaxFrame > 0
	})
	if err := w.db.RemoveStaleWAL(); err != nil {
		t.Fatal(err)
	}
	if _, err := w.c.Flush(t.Context()); !errors.Is(err, capture.ErrReplaced) || w.c.Position() != before {
		t.Errorf("Flush: %v; shipped up to %s, from %s on", err, w.c.Position(), before)
	}
}

// Another file is renamed over the database. A client then commits to the old WAL, and deletes that WAL when it
// exits. The client saw the new file combined with the old WAL, so its commit may be corrupt and must not be
// shipped.
func TestMixtureIsNotShippedAfterClientCloses(t *testing.T) {
	w := newRebasedFixture(t, nil)
	before := w.c.Position()
	other := newDatabase(t)
	shell(t, other, "insert into log values(1)")
	copyFile(t, other, w.path+".new")
	if err := os.Rename(w.path+".new", w.path); err != nil {
		t.Fatal(err)
	}
	shell(t, w.path, "insert into log values(2)")
	if _, err := os.Stat(w.path + "-wal"); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the client left the WAL in place: %v", err)
	}
	if _, err := w.c.Flush(t.Context()); !errors.Is(err, capture.ErrReplaced) || w.c.Position() != before {
		t.Errorf("Flush: %v; shipped up to %s, from %s on", err, w.c.Position(), before)
	}
}

// The test commits, deletes the database and its WAL, and then creates a new file at the same path. The Capture
// still has the deleted WAL open, and must ship the commit. Shipping is safe because no client can have used
// that WAL with the new file.
func TestCommitsOfRemovedFileAreShipped(t *testing.T) {
	w := newRebasedFixture(t, nil)
	before := w.c.Position()
	shell(t, w.path, "insert into log values(1)")
	if err := errors.Join(os.Remove(w.path), w.db.RemoveStaleWAL()); err != nil {
		t.Fatal(err)
	}
	copyFile(t, newDatabase(t), w.path)
	if _, err := w.c.Flush(t.Context()); err != nil || w.c.Position() == before {
		t.Errorf("Flush: %v; shipped up to %s, from %s on", err, w.c.Position(), before)
	}
}
