package sqlitefile_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// unsealing is a transaction for which SQLite up to version 3.49 commits WAL frames that lack salts and
// checksums.
const unsealing = `PRAGMA cache_size=10; BEGIN IMMEDIATE; SAVEPOINT s;
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<100) INSERT INTO t(v) SELECT randomblob(900) FROM n;
UPDATE t SET v=randomblob(900) WHERE k>60; ROLLBACK TO s; RELEASE s; INSERT INTO t(v) VALUES('kept'); COMMIT;`

// writeUnsealed runs a transaction in the sqlite3 shell that makes SQLite commit WAL frames without salts and
// checksums. It skips the test if this version of SQLite writes no such frames.
func (f *files) writeUnsealed(t *testing.T) {
	t.Helper()
	f.shell(t, unsealing)
	frames := 0
	h, _ := f.index.Header()
	for no := uint32(1); no <= h.MaxFrame; no++ {
		if f.frame(t, no).Unsealed() {
			frames++
		}
	}
	if frames == 0 {
		t.Skip("this version of SQLite writes no frames without checksums")
	}
}

func (f *files) frame(t *testing.T, no uint32) sqlitefile.FrameHeader {
	t.Helper()
	var b [sqlitefile.FrameHeaderSize]byte
	if _, err := f.wal.ReadAt(b[:], sqlitefile.FrameOffset(no, 4096)); err != nil {
		t.Fatal(err)
	}
	return sqlitefile.ParseFrameHeader(b[:])
}

// recovered returns the rows that SQLite recovers from a copy of the database and WAL without the
// wal-index.
func (f *files) recovered(t *testing.T) string {
	t.Helper()
	testenv.Tool(t, "sqlite3")
	path := filepath.Join(t.TempDir(), "copy.db")
	// Copy with cp, because opening and closing the files in this process would release SQLite's POSIX locks.
	for _, suffix := range []string{"", "-wal"} {
		if out, err := exec.Command("cp", f.path+suffix, path+suffix).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	out, err := exec.Command("sqlite3", path, "SELECT group_concat(v) FROM t").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return strings.TrimSpace(string(out))
}

// A bug in SQLite up to 3.49 can commit WAL frames without checksums, which crash recovery then discards. After
// the checksums are filled in, recovery must find every commit.
func TestReseal(t *testing.T) {
	t.Parallel()
	for _, later := range []string{"", "INSERT INTO t(v) VALUES('later')"} {
		f := openFiles(t, "4096", "INSERT INTO t(v) VALUES('before')")
		f.writeUnsealed(t)
		want := "before,kept"
		if later != "" {
			f.shell(t, later)
			want += ",later"
		}
		if got := f.recovered(t); got == want {
			t.Fatalf("nothing is lost without resealing: %q", got)
		}
		files := sqlitefile.Files{Main: f.main, Wal: f.wal, Shm: f.shm, Index: f.index, PageSize: 4096}
		w := sqlitefile.NewWriter(files)
		if err := w.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		// The Acquire call above fills in missing frame checksums only if the WAL's last frame is bad. In this
		// test case, a valid commit follows the bad frames, so call Reseal explicitly.
		if later != "" {
			if err := sqlitefile.Reseal(files); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Release(); err != nil {
			t.Fatal(err)
		}
		if got := f.recovered(t); got != want {
			t.Errorf("after resealing a recovery finds %q, want %q", got, want)
		}
		f.shell(t, "INSERT INTO t(v) VALUES('last')")
		if got := f.recovered(t); got != want+",last" {
			t.Errorf("after another commit a recovery finds %q", got)
		}
	}
}
