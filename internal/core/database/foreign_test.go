package database

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestForeignFileIsRemovedOnlyOnceItsRowsAreSafe(t *testing.T) {
	t.Parallel()
	evict := func(s *testNode) error {
		return (&Follower{Database: s.d}).evictUnrecognised(s.t.Context(), dbfile.ErrForeign)
	}
	evicted := func(s *testNode) {
		if err := evict(s); err != dbfile.ErrAbsent || !s.d.Missing() {
			s.t.Fatalf("the file remains: %v", err)
		}
	}
	kept := func(s *testNode) {
		if err := evict(s); errors.Is(err, dbfile.ErrAbsent) || s.d.Missing() {
			s.t.Fatalf("the file is gone: %v", err)
		}
	}
	for name, test := range map[string]func(*testing.T, *testNode){
		"it is not superseded": func(_ *testing.T, s *testNode) {
			s.d.Supersedes = func(string) bool { return false }
			kept(s)
		},
		"a transaction is open": func(t *testing.T, s *testNode) {
			app := dbtest.NewApplication(t, s.path)
			app.Run("BEGIN IMMEDIATE; INSERT INTO t VALUES(2);")
			kept(s)
			app.Run("COMMIT;")
			evicted(s)
			_, saved := s.quarantineEntry()
			dbtest.WantRows(t, saved, "1 2")
			if app.Run("INSERT INTO t VALUES(3);") == "" {
				t.Error("the application can commit to the removed file")
			}
		},
		"it is replaced after the copy": func(t *testing.T, s *testNode) {
			s.d.ForgetSQL = func(context.Context, string) error { // runs when the copied file is closed
				s.spoil(`rm $1-wal $1-shm; sqlite3 $2 'INSERT INTO t VALUES(77)'; mv $2 $1`)
				return nil
			}
			kept(s)
			dbtest.WantRows(t, s.path, "77")
		},
		"the quarantine fails": func(t *testing.T, s *testNode) {
			testenv.Must(t, os.WriteFile(s.d.Quarantine.Path, nil, 0o600))
			evicted(s)
			renamed, _ := filepath.Glob(s.path + ".replaced-*")
			if len(renamed) == 0 {
				t.Fatal("the file is lost")
			}
			dbtest.WantRows(t, renamed[0], "1")
		},
		"another node uses it": func(t *testing.T, s *testNode) {
			other := newTestNode(t)
			other.path = s.path
			other.restart()
			other.lead(1)
			kept(s)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTestNode(t)
			dbtest.SQLite(t, s.path, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1)")
			s.d.Supersedes = func(string) bool { return true }
			test(t, s)
		})
	}
}

func TestInspectionOverlooksNoRows(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	want := func(what string, want dbfile.Rows) {
		t.Helper()
		if got, err := s.d.Unadopted.Inspect(t.Context()); got != want || (err != nil) != (want == dbfile.UnknownRows) {
			t.Errorf("%s: got %d, want %d: %v", what, got, want, err)
		}
		rows := want == dbfile.WritableRows || want == dbfile.FencedRows
		if got := s.d.Unadopted.IsCandidate(t.Context()); got != (rows && s.d.TXLog.Last("app").IsZero()) {
			t.Errorf("%s: unadopted: %t", what, got)
		}
	}
	want("no file", dbfile.NoRows)
	dbtest.SQLite(t, s.path, "CREATE TABLE t(a)")
	want("a schema", dbfile.NoRows)
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1)")
	want("a row", dbfile.WritableRows)
	s.lead(1)()
	testenv.Must(t, s.d.Fence(t.Context()))
	want("logged and fenced", dbfile.WritableRows)
	s.close()
	testenv.Must(t, os.RemoveAll(filepath.Join(s.dir, "log")))
	s.open()
	want("a copy of a replica", dbfile.FencedRows)
	s.d.Retire()
	want("a retired handle", dbfile.UnknownRows)
}

// SQLite deletes the WAL and the journal of an empty file.
func TestEmptyFileIsInitializedOnlyIfNothingCanBeLost(t *testing.T) {
	t.Parallel()
	beside := func(suffix string) func(*testNode) {
		return func(s *testNode) { testenv.Must(t, os.WriteFile(s.path+suffix, []byte("commits"), 0o600)) }
	}
	for name, prepare := range map[string]func(*testNode){
		"nothing":                   func(*testNode) {},
		"a WAL":                     beside("-wal"),
		"a journal":                 beside("-journal"),
		"the locks of this process": func(s *testNode) { s.d.Embedded = true },
		"a history": func(s *testNode) {
			testenv.Must(t, s.d.TXLog.Base(&walstream.Header{Database: "app", Kind: walstream.KindBase, Time: time.Now(),
				PageSize: 512, PageCount: 1, Post: dbtest.At(1, 1)}))
		},
	} {
		s := newTestNode(t)
		open, err := os.Create(s.path)
		testenv.Must(t, err)
		prepare(s)
		s.d.Unadopted.InitializeEmpty()
		if s.d.Missing() == (name == "nothing") {
			t.Errorf("with %s to lose, the file stays empty: %t", name, s.d.Missing())
		}
		testenv.Must(t, open.Close())
	}
}
