package sqlitefile_test

import (
	"bufio"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

func (f *files) checkpoint(t *testing.T, limit uint32) bool {
	t.Helper()
	h, _ := f.index.Header()
	ran, err := sqlitefile.Checkpoint(sqlitefile.Files{Main: f.main, Wal: f.wal, Shm: f.shm, Index: f.index, PageSize: h.PageSize}, limit)
	if err != nil {
		t.Fatal(err)
	}
	return ran
}

// queryWithoutWAL runs query on a copy of the database file without its WAL.
func (f *files) queryWithoutWAL(t *testing.T, query string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "alone.db")
	st, err := f.main.Stat()
	if err != nil {
		t.Fatal(err)
	}
	// Read through the open descriptor: opening and closing the path would release SQLite's locks.
	b := make([]byte, st.Size())
	if _, err := f.main.ReadAt(b, 0); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return runShell(t, path, query)
}

// content is a query that summarizes the rows of the test database.
const content = "select count(*), sum(k), sum(length(v)), group_concat(substr(v, 1, 3)) from (select * from t order by k)"

// longReader is a sqlite3 shell that keeps a read transaction open.
type longReader struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *bufio.Reader
	first  string // result of the query that started the read transaction
	copied bool   // the WAL was fully checkpointed when the transaction began
	frame  uint32 // the last WAL frame when the transaction began
}

// startReader begins a read transaction in another process.
func (f *files) startReader(t *testing.T) *longReader {
	t.Helper()
	testenv.Tool(t, "sqlite3")
	h, _ := f.index.Header()
	s := &longReader{cmd: exec.CommandContext(t.Context(), "sqlite3", f.path), frame: h.MaxFrame, copied: f.index.Backfill() == h.MaxFrame}
	s.in, _ = s.cmd.StdinPipe()
	out, _ := s.cmd.StdoutPipe()
	s.out = bufio.NewReader(out)
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	s.first = s.query(t, "pragma cache_size=2; begin;")
	return s
}

// query runs the given statements in the reader's shell, and then returns a summary of the rows that the
// reader sees.
func (s *longReader) query(t *testing.T, before string) string {
	t.Helper()
	if _, err := io.WriteString(s.in, before+content+";\n"); err != nil {
		t.Fatal(err)
	}
	line, err := s.out.ReadString('\n')
	if err != nil {
		t.Fatalf("a reader says %q: %v", line, err)
	}
	return line
}

// finish checks that the reader's snapshot has not changed, and ends its transaction.
func (s *longReader) finish(t *testing.T) {
	t.Helper()
	if now := s.query(t, ""); now != s.first {
		t.Errorf("a reader had\n%.300s\nand now\n%.300s", s.first, now)
	}
	s.in.Close()
	if err := s.cmd.Wait(); err != nil {
		t.Fatal(err)
	}
}

// Checkpoint copies exactly as many frames as its limit and open readers allow, and never changes a
// reader's snapshot. After a full checkpoint the database file alone holds all the data. Meanwhile the
// database grows and shrinks, and SQLite runs its own checkpoints.
func TestCheckpoint(t *testing.T) {
	for _, size := range []string{"512", "4096", "65536"} {
		t.Run(size, func(t *testing.T) {
			t.Parallel()
			seed := testenv.Seed(t)
			rnd := rand.New(rand.NewPCG(seed, 1))
			f := openFiles(t, size, "insert into t values(1, 'one')")
			steps := []string{
				"insert into t select null, hex(randomblob(abs(random())%300)) from t limit 300",
				"update t set v=hex(randomblob(40)) where k%7=1",
				"insert into t values(null, zeroblob(100000))",
				"delete from t where k%3=0 and k>1",
				"delete from t where k>1; vacuum",
			}
			var readers []*longReader
			full, partial := 0, 0
			// Open readers can prevent full checkpoints for many steps. Continue for up to 500 steps, until two
			// full and two partial checkpoints have occurred.
			for step := 0; step < 30 || step < 500 && (full < 2 || partial < 2); step++ {
				if len(readers) < 3 && rnd.IntN(4) == 0 {
					readers = append(readers, f.startReader(t))
				}
				f.exec(t, steps[rnd.IntN(len(steps))])
				h, _ := f.index.Header()
				before := f.index.Backfill()
				limit := uint32(sqlitefile.AllFrames)
				if rnd.IntN(3) == 0 {
					limit = uint32(rnd.IntN(int(h.MaxFrame) + 1))
				}
				want := min(h.MaxFrame, limit)
				for _, r := range readers {
					if r.copied {
						want = 0
					}
					want = min(want, r.frame)
				}
				if !f.checkpoint(t, limit) {
					t.Fatal("another one runs")
				}
				copied := f.index.Backfill()
				if want = max(want, before); copied != want {
					t.Fatalf("%d frames copied of %d, want %d: limit %d, %d before, %d readers", copied, h.MaxFrame, want, limit, before, len(readers))
				}
				if now := f.shell(t, "pragma integrity_check; "+content); copied != h.MaxFrame {
					partial++
				} else if alone := f.queryWithoutWAL(t, "pragma integrity_check; "+content); alone != now || !strings.HasPrefix(now, "ok\n") {
					t.Fatalf("the file alone has\n%.300s\nthe database\n%.300s", alone, now)
				} else {
					full++
				}
				if len(readers) > 0 && rnd.IntN(2) == 0 {
					readers[0].finish(t)
					readers = readers[1:]
				}
				if rnd.IntN(10) == 0 {
					f.exec(t, "pragma wal_checkpoint(passive)")
				}
			}
			for _, r := range readers {
				r.finish(t)
			}
			if full < 2 || partial < 2 {
				t.Errorf("all was copied %d times, and a part %d times", full, partial)
			}
		})
	}
}

// Nothing is copied while another process holds the checkpoint lock or read lock 0.
func TestCheckpointBesideOthers(t *testing.T) {
	f := openFiles(t, "4096", "insert into t values(1, 'one')")
	for _, c := range []struct {
		lock int64
		ran  bool
	}{{sqlitefile.LockCheckpoint, false}, {sqlitefile.LockRead(0), true}} {
		release := startHolder(t, f.path+"-shm", c.lock)
		if ran := f.checkpoint(t, sqlitefile.AllFrames); ran != c.ran || f.index.Backfill() != 0 {
			t.Errorf("lock %d: ran %v, %d frames copied", c.lock, ran, f.index.Backfill())
		}
		release()
	}
	if h, _ := f.index.Header(); !f.checkpoint(t, sqlitefile.AllFrames) || f.index.Backfill() != h.MaxFrame {
		t.Errorf("%d of %d frames copied", f.index.Backfill(), h.MaxFrame)
	}
}

// onSyncFailure is called in the middle of a checkpoint whose fsync fails.
type onSyncFailure func()

func (f onSyncFailure) Record(*sqlitefile.SyncError) { f() }

// SQLite does not report a checkpoint as busy, and copies nothing, while Checkpoint is waiting for the disk.
func TestCheckpointDoesNotMakeOthersBusy(t *testing.T) {
	f := openFiles(t, "4096", "insert into t values(1, 'one')")
	unsyncable, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer unsyncable.Close()
	got := ""
	_, err = sqlitefile.Checkpoint(sqlitefile.Files{
		Main: f.main, Wal: unsyncable, Shm: f.shm, Index: f.index, PageSize: 4096,
		SyncFailures: onSyncFailure(func() { got = runShell(t, f.path, "pragma wal_checkpoint") }),
	}, sqlitefile.AllFrames)
	if err == nil || !strings.HasPrefix(got, "0|") || f.index.Backfill() != 0 {
		t.Errorf("error %v, the other checkpoint returned %q, %d frames copied", err, got, f.index.Backfill())
	}
}
