package sqlitefile_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

func (f *files) writer(t *testing.T) *sqlitefile.Writer {
	t.Helper()
	h, _ := f.index.Header()
	w := sqlitefile.NewWriter(sqlitefile.Files{Main: f.main, Wal: f.wal, Shm: f.shm, Index: f.index, PageSize: h.PageSize})
	if err := w.Acquire(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Release() })
	return w
}

// source is a database that only the sqlite3 shell modifies. This process never opens a connection to it,
// so it is safe to read as a plain file.
type source struct {
	path     string
	pageSize int
}

func newSource(t *testing.T, pageSize string) *source {
	s := &source{path: filepath.Join(t.TempDir(), "source.db")}
	fmt.Sscan(pageSize, &s.pageSize)
	s.run(t, "pragma page_size="+pageSize+"; pragma journal_mode=wal; create table t(k integer primary key, v)")
	return s
}

func (s *source) run(t *testing.T, script string) []byte {
	t.Helper()
	testenv.Tool(t, "sqlite3")
	if out, err := exec.Command("sqlite3", s.path, script).CombinedOutput(); err != nil {
		t.Fatalf("sqlite3 %q: %v: %s", script, err, out)
	}
	b, err := os.ReadFile(s.path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// ship compares two versions of a database file's content and commits the changed pages through w.
func ship(t *testing.T, w *sqlitefile.Writer, pageSize int, old, now []byte) {
	t.Helper()
	for off := 0; off < len(now); off += pageSize {
		page := now[off : off+pageSize]
		if off < len(old) && bytes.Equal(page, old[off:off+pageSize]) {
			continue
		}
		if err := w.Page(uint32(off/pageSize)+1, page); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.Commit(uint32(len(now)/pageSize), false); err != nil {
		t.Fatal(err)
	}
}

// The Writer correctly replays another database's transactions at several page sizes. The transactions grow and
// shrink the database, and some span several wal-index blocks. Both the sqlite3 shell and the SQLite linked
// into the test must be able to read the result.
func TestWriterPageSizes(t *testing.T) {
	sizes := []string{"512", "1024", "4096", "65536"}
	if testenv.Quick() {
		sizes = []string{"4096"}
	}
	for _, size := range sizes {
		t.Run(size, func(t *testing.T) {
			f, s := openFiles(t, size), newSource(t, size)
			w := f.writer(t)
			var old []byte
			steps := []string{
				"insert into t values(1,'one')",
				"with recursive n(i) as (select 10 union all select i+1 from n where i<3000) insert into t select i, hex(randomblob(200)) from n",
				"create index i on t(v); delete from t where k%3=0",
				"delete from t where k>100; vacuum",
				"insert into t values(5000, zeroblob(2000000))",
				"create table u as select * from t",
			}
			for i, step := range steps {
				now := s.run(t, step)
				ship(t, w, s.pageSize, old, now)
				old = now
				checkWAL(t, f)
				want := runShell(t, s.path, "select count(*), sum(length(v)), sum(k) from t")
				got := f.shell(t, "pragma integrity_check; select count(*), sum(length(v)), sum(k) from t")
				if got != "ok\n"+want {
					t.Fatalf("step %d: %q, want %q", i, got, want)
				}
				var n int
				if err := f.conn.QueryRowContext(t.Context(), "select count(*) from t").Scan(&n); err != nil || !strings.HasPrefix(want, fmt.Sprint(n, "|")) {
					t.Fatalf("step %d: our connection sees %d rows, %v, want %s", i, n, err, want)
				}
				if i%2 == 1 {
					f.exec(t, "pragma wal_checkpoint(passive)")
					if done, err := restart(w); err != nil || !done {
						t.Fatalf("step %d: restart: %v %v; %+v, backfill %d", i, done, err, w.Header(), f.index.Backfill())
					}
				}
			}
			out, err := exec.Command("sqlite3", f.path, "insert into t values(1,2)").CombinedOutput()
			if err == nil || !strings.Contains(string(out), "locked") {
				t.Fatalf("another process wrote while the write lock was ours: %v %s", err, out)
			}
		})
	}
}

// restart tries to restart the WAL once, without waiting for readers.
func restart(w *sqlitefile.Writer) (bool, error) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return w.Restart(ctx, 1<<30)
}

func runShell(t *testing.T, path, script string) string {
	t.Helper()
	return (&files{path: path}).shell(t, script)
}

// An aborted transaction is invisible both to readers and to recovery from the WAL alone.
func TestWriterAbort(t *testing.T) {
	f, s := openFiles(t, "512"), newSource(t, "512")
	w := f.writer(t)
	one := s.run(t, "insert into t values(1,'one')")
	ship(t, w, 512, nil, one)
	before := f.shell(t, "select count(*) from t")
	h := w.Header()

	for round := range 3 {
		for no := uint32(1); no < 3000; no++ {
			if err := w.Page(no, bytes.Repeat([]byte{byte(round)}, 512)); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Abort(); err != nil {
			t.Fatal(err)
		}
		if got, ok := f.index.Header(); !ok || got != h {
			t.Fatalf("header %+v, was %+v", got, h)
		}
	}
	checkWAL(t, f)
	copyPath := filepath.Join(t.TempDir(), "copy.db")
	f.copyTo(t, copyPath)
	if got := runShell(t, copyPath, "pragma integrity_check; select count(*) from t"); got != "ok\n"+before {
		t.Fatalf("recovered from the WAL alone: %q, want %q rows", got, before)
	}
	ship(t, w, 512, one, s.run(t, "insert into t values(2,'two')"))
	checkWAL(t, f)
}

// copyTo copies the database and WAL without the wal-index, as they would be found after a power loss. It reads
// through the descriptors that are already open. Opening and closing another descriptor would release this
// process's POSIX locks on the file.
func (f *files) copyTo(t *testing.T, path string) {
	t.Helper()
	for file, name := range map[*os.File]string{f.main: path, f.wal: path + "-wal"} {
		st, err := file.Stat()
		if err != nil {
			t.Fatal(err)
		}
		b := make([]byte, st.Size())
		if _, err := file.ReadAt(b, 0); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// Acquire fails if a crashed writer left the wal-index header half written. It succeeds once SQLite has rebuilt
// the wal-index.
func TestWriterTornIndex(t *testing.T) {
	f, s := openFiles(t, "4096"), newSource(t, "4096")
	w := f.writer(t)
	one := s.run(t, "insert into t values(1,'one')")
	ship(t, w, 4096, nil, one)
	h := w.Header()
	if err := w.Release(); err != nil {
		t.Fatal(err)
	}
	if _, err := f.shm.WriteAt([]byte{1, 2, 3}, 48+16); err != nil { // corrupt only the second of the wal-index header's two copies
		t.Fatal(err)
	}
	if err := w.Acquire(t.Context()); !errors.Is(err, sqlitefile.ErrTornIndex) {
		t.Fatalf("torn index: %v", err)
	}
	if _, held, _ := sqlitefile.Holder(f.shm, sqlitefile.LockWrite); held {
		t.Fatal("write lock still held")
	}
	f.exec(t, "select * from t")
	if err := w.Acquire(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := w.Header(); got.MaxFrame != h.MaxFrame || got.Cksum != h.Cksum || got.Salt != h.Salt {
		t.Fatalf("recovered %+v, was %+v", got, h)
	}
	ship(t, w, 4096, one, s.run(t, "insert into t values(2,'two')"))
	if got := f.shell(t, "select count(*) from t"); got != "2" {
		t.Fatalf("%s rows", got)
	}
}

// A new writer removes the wal-index entries that a crashed writer left for uncommitted frames, before it
// appends its own.
func TestWriterLeftovers(t *testing.T) {
	f, s := openFiles(t, "512"), newSource(t, "512")
	w := f.writer(t)
	one := s.run(t, "insert into t values(1,'one')")
	ship(t, w, 512, nil, one)
	for no := uint32(1); no < 4000; no++ { // write enough pages that some reach the WAL and its index, but never commit
		if err := w.Page(no, make([]byte, 512)); err != nil {
			t.Fatal(err)
		}
	}
	next := f.index.PageNo(w.Header().MaxFrame + 1)
	if next == 0 {
		t.Fatal("nothing of the transaction is in the index yet: the test tests nothing")
	}
	// Simulate the writer's death by releasing its lock without aborting.
	if err := sqlitefile.Unlock(f.shm, sqlitefile.LockWrite, 1); err != nil {
		t.Fatal(err)
	}
	w2 := f.writer(t)
	if n := f.index.PageNo(w2.Header().MaxFrame + 1); n != 0 {
		t.Fatalf("frame beyond the end still noted: page %d", n)
	}
	ship(t, w2, 512, one, s.run(t, "insert into t values(2,'two')"))
	checkWAL(t, f)
	if got := f.shell(t, "pragma integrity_check; select count(*) from t"); got != "ok\n2" {
		t.Fatal(got)
	}
}

// The WAL restarts only if it is fully checkpointed and no reader needs it.
func TestWriterRestartRules(t *testing.T) {
	f, s := openFiles(t, "4096"), newSource(t, "4096")
	w := f.writer(t)
	ship(t, w, 4096, nil, s.run(t, "insert into t values(1,'one')"))
	expect := func(want bool, why string) {
		t.Helper()
		if done, err := restart(w); err != nil || done != want {
			t.Fatalf("%s: restarted %v, %v", why, done, err)
		}
	}
	expect(false, "nothing copied")
	f.exec(t, "begin", "select * from t") // this reader needs frames in the WAL, so its read lock prevents a restart
	f.shell(t, "pragma wal_checkpoint(passive)")
	expect(false, "a reader on a mark")
	// This reader starts after a full checkpoint, so it reads only the database file. It holds SQLite's read
	// lock 0, which does not prevent a WAL restart.
	f.exec(t, "commit", "pragma wal_checkpoint(passive)", "begin", "select * from t")
	before := w.Header()
	expect(true, "all copied, a reader on lock 0")
	after := w.Header()
	if after.Salt == before.Salt || after.MaxFrame != 0 || f.index.Backfill() != 0 {
		t.Fatalf("%+v became %+v", before, after)
	}
	expect(true, "already empty")
	f.exec(t, "commit")
	if got := f.shell(t, "pragma integrity_check; select count(*) from t"); got != "ok\n1" {
		t.Fatal(got)
	}
}

// The WAL does not restart while another process holds the checkpoint lock.
func TestWriterRestartNeedsCheckpointLock(t *testing.T) {
	f, s := openFiles(t, "4096"), newSource(t, "4096")
	w := f.writer(t)
	ship(t, w, 4096, nil, s.run(t, "insert into t values(1,'one')"))
	f.exec(t, "pragma wal_checkpoint(passive)")
	other := startHolder(t, f.path+"-shm", sqlitefile.LockCheckpoint)
	if done, err := restart(w); err != nil || done {
		t.Fatalf("restarted beside a checkpoint: %v %v", done, err)
	}
	other()
	if done, err := restart(w); err != nil || !done {
		t.Fatalf("not restarted: %v %v", done, err)
	}
}

// Acquire rejects a WAL whose last frame does not match the wal-index.
func TestWriterRefusesForeignWAL(t *testing.T) {
	f := openFiles(t, "4096", "insert into t values(1,1)")
	h, _ := f.index.Header()
	cksum, at := make([]byte, 1), sqlitefile.FrameOffset(h.MaxFrame, 4096)+16
	if _, err := f.wal.ReadAt(cksum, at); err != nil {
		t.Fatal(err)
	}
	cksum[0]++
	if _, err := f.wal.WriteAt(cksum, at); err != nil {
		t.Fatal(err)
	}
	w := sqlitefile.NewWriter(sqlitefile.Files{Main: f.main, Wal: f.wal, Shm: f.shm, Index: f.index, PageSize: 4096})
	if err := w.Acquire(t.Context()); !errors.Is(err, sqlitefile.ErrWALDiffers) {
		t.Fatalf("got %v", err)
	}
	if _, held, _ := sqlitefile.Holder(f.shm, sqlitefile.LockWrite); held {
		t.Fatal("write lock still held")
	}
}

// A writer that dies during a WAL restart can leave the old count of checkpointed frames in the wal-index.
// Acquire resets that count, which would otherwise hide the first frames of the new WAL from readers.
func TestWriterTornRestart(t *testing.T) {
	f, s := openFiles(t, "4096"), newSource(t, "4096")
	w := f.writer(t)
	one := s.run(t, "insert into t values(1,'one')")
	ship(t, w, 4096, nil, one)
	f.exec(t, "pragma wal_checkpoint(passive)")
	if done, err := restart(w); err != nil || !done {
		t.Fatal(done, err)
	}
	if err := w.Release(); err != nil {
		t.Fatal(err)
	}
	var count [4]byte
	binary.NativeEndian.PutUint32(count[:], 77)
	if _, err := f.shm.WriteAt(count[:], 96); err != nil {
		t.Fatal(err)
	}
	if err := w.Acquire(t.Context()); err != nil {
		t.Fatal(err)
	}
	ship(t, w, 4096, one, s.run(t, "insert into t values(2,'two')"))
	if got := f.shell(t, "pragma integrity_check; select count(*) from t"); got != "ok\n2" {
		t.Fatal(got)
	}
}

// TestCurrentMark reads the database's write version without locks, while a writer keeps changing it and
// restarting the WAL. No read may return a stale or wrong value.
func TestCurrentMark(t *testing.T) {
	f := openFiles(t, "512")
	w := f.writer(t)
	// The test uses the write version byte as a commit counter, modulo this constant. Each value that the
	// reader sees thus reveals which commit it came from.
	const marks = 200
	// This value is written only to page 2, so reading it means that the wrong page was read.
	const other = 255
	markOf := func(commit int64) byte { return sqlitefile.MarkWAL + byte(commit%marks) }
	var begun, done, overlapped atomic.Int64
	ctx, stop := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	var reader sync.WaitGroup
	reader.Go(func() {
		for ctx.Err() == nil {
			from := done.Load()
			got, err := sqlitefile.CurrentMark(sqlitefile.Files{Main: f.main, Wal: f.wal, Shm: f.shm, Index: f.index, PageSize: 512})
			to := begun.Load()
			if after := (int64(got) - int64(markOf(from)) + marks) % marks; err != nil || got == other || after > to-from {
				failed <- fmt.Errorf("mark %d, %v, between commits %d and %d", got, err, from, to)
				return
			}
			if to > from {
				overlapped.Add(1)
			}
		}
	})
	page, second := make([]byte, 512), make([]byte, 512)
	if err := errors.Join(w.ReadPage(1, page), w.ReadPage(2, second)); err != nil {
		t.Fatal(err)
	}
	// Give page 2 a telltale value where page 1 has its write version, in case CurrentMark reads the wrong
	// page. In page 2 that byte is unused.
	sqlitefile.SetMark(second, other)
	for n := int64(1); len(failed) == 0 && (n <= marks || overlapped.Load() < 10); n++ {
		begun.Store(n)
		sqlitefile.SetMark(page, markOf(n))
		// The loop restarts the WAL every ten commits. Write page 2 only in every other such cycle, so that a
		// frame can hold page 1 before a restart and page 2 after it. If sqlitefile.CurrentMark uses an
		// outdated frame number, it may then read page 2, which the test detects.
		if n/10%2 == 1 {
			if err := w.Page(2, second); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Page(1, page); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Commit(2, false); err != nil {
			t.Fatal(err)
		}
		done.Store(n)
		if n%10 == 0 {
			f.checkpoint(t, sqlitefile.AllFrames)
			if done, err := restart(w); err != nil || !done {
				t.Fatal(done, err)
			}
		}
	}
	stop()
	reader.Wait()
	if len(failed) > 0 {
		t.Error(<-failed)
	}
}

// Invalid calls return an error and commit nothing. A page beyond the end of the file reads as zeros.
func TestWriterMisuse(t *testing.T) {
	f := openFiles(t, "4096", "insert into t values(1,1)")
	h, _ := f.index.Header()
	w := sqlitefile.NewWriter(sqlitefile.Files{Main: f.main, Wal: f.wal, Shm: f.shm, Index: f.index, PageSize: 4096})
	page := make([]byte, 4096)
	if err := w.Page(1, page); err == nil {
		t.Error("a page without the lock")
	}
	if _, err := restart(w); err == nil {
		t.Error("a restart without the lock")
	}
	if err := w.Acquire(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer w.Release()
	if err := w.Page(0, page); err == nil {
		t.Error("page 0")
	}
	if err := w.Page(1, page[:100]); err == nil {
		t.Error("a short page")
	}
	if _, err := w.Commit(2, false); err == nil {
		t.Error("a commit of nothing")
	}
	if err := w.Page(1, page); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Commit(0, false); err == nil {
		t.Error("a database of no pages")
	}
	if _, err := restart(w); err == nil {
		t.Error("a restart within a transaction")
	}
	if err := w.Abort(); err != nil {
		t.Fatal(err)
	}
	if got, ok := f.index.Header(); !ok || got != h {
		t.Fatalf("%+v became %+v", h, got)
	}
	if err := w.ReadPage(5000, page); err != nil || !bytes.Equal(page, make([]byte, 4096)) {
		t.Fatalf("a page beyond the end: %v", err)
	}
}

// A large rolled-back transaction leaves a big -wal file with no committed frames. Restarting the WAL must
// truncate that file.
func TestRestartTruncatesEmptyWAL(t *testing.T) {
	f := openFiles(t, "4096")
	f.exec(t, "pragma wal_checkpoint(truncate)")
	f.shell(t, "pragma cache_size=10; begin; insert into t values(1, zeroblob(1000000)); rollback;")
	size := func() int64 {
		st, err := f.wal.Stat()
		if err != nil {
			t.Fatal(err)
		}
		return st.Size()
	}
	w := f.writer(t)
	if w.Header().MaxFrame != 0 || size() < 500000 {
		t.Fatalf("%d frames in %d bytes", w.Header().MaxFrame, size())
	}
	if done, err := w.Restart(t.Context(), 100000); err != nil || !done || size() != 0 {
		t.Fatalf("done %v, %d bytes: %v", done, size(), err)
	}
	if err := w.Release(); err != nil {
		t.Fatal(err)
	}
	f.exec(t, "insert into t values(2, 'two')")
	if got := f.shell(t, "select v from t;"); got != "two" {
		t.Errorf("got %q", got)
	}
}
