package sqlitedb_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// image returns the whole content of a snapshot, and checks that Pages and ReadPage agree.
func image(t *testing.T, s *sqlitedb.Snapshot) []byte {
	t.Helper()
	size := int(s.PageSize())
	b := make([]byte, int(s.PageCount())*size)
	one := make([]byte, size)
	last := uint32(0)
	for p, err := range s.Pages(1) {
		if err != nil {
			t.Fatal(err)
		}
		if p.No != last+1 {
			t.Fatalf("page %d after page %d", p.No, last)
		}
		last = p.No
		copy(b[(int(p.No)-1)*size:], p.Data)
		if err := s.ReadPage(p.No, one); err != nil {
			t.Fatal(err)
		}
		if p.No == 1 {
			sqlitefile.Normalise(one)
		}
		if !bytes.Equal(one, p.Data) {
			t.Fatalf("page %d: ReadPage and Pages differ", p.No)
		}
	}
	if last != s.PageCount() {
		t.Fatalf("%d pages of %d", last, s.PageCount())
	}
	return b
}

// query writes image to a temporary database file, runs the statement on it, and returns the output.
func query(t *testing.T, image []byte, statement string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), fmt.Sprint("image", rand.Int63()))
	if err := os.WriteFile(path, image, 0o600); err != nil {
		t.Fatal(err)
	}
	return shell(t, path, statement)
}

// A snapshot is unaffected by later commits, checkpoints and WAL restarts.
func TestSnapshotStays(t *testing.T) {
	testenv.Extended(t, "is slow")
	for _, c := range []struct {
		name   string
		before string // SQL to run just before the snapshot is taken
	}{
		{"frames not copied", "insert into t values(5,5)"},
		{"some copied", "pragma wal_checkpoint(passive);\ninsert into t values(5,5)"},
		{"all copied", "insert into t values(5,5);\npragma wal_checkpoint(full)"},
		{"WAL cut", "insert into t values(5,5);\npragma wal_checkpoint(truncate)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := newDatabase(t)
			db := open(t, path)
			shell(t, path, "insert into t values(1,randomblob(20000))", c.before)
			s, err := db.Snapshot(t.Context(), false)
			if err != nil {
				t.Fatal(err)
			}
			before := image(t, s)
			shell(t, path, "delete from t", "insert into t values(9,randomblob(50000))", "pragma wal_checkpoint(passive)", "vacuum")
			if c.name == "all copied" || c.name == "WAL cut" {
				shell(t, path, "insert into t values(10,10)")
			}
			if !bytes.Equal(image(t, s), before) {
				t.Error("the snapshot changed")
			}
			if got := query(t, before, "select count(*), max(k) from t; pragma integrity_check"); got != "2|5\nok" {
				t.Errorf("snapshot has %q", got)
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			if s, err = db.Snapshot(t.Context(), false); err != nil {
				t.Fatal(err)
			}
			if got := query(t, image(t, s), "select max(k)>=9 from t; pragma integrity_check"); got != "1\nok" {
				t.Errorf("new snapshot has %q", got)
			}
		})
	}
}

// If the WAL has no frames, the snapshot takes the database size from the file.
func TestSnapshotWithoutWAL(t *testing.T) {
	path := newDatabase(t, "insert into t values(1,randomblob(9000))") // the shell deletes the WAL on exit
	db := open(t, path)
	s, err := db.Snapshot(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	if got := query(t, image(t, s), "select count(*) from t; pragma integrity_check"); got != "1\nok" {
		t.Errorf("got %q", got)
	}
	if err := s.ReadPage(0, make([]byte, 4096)); err == nil {
		t.Error("read page 0")
	}
	if err := s.ReadPage(s.PageCount()+1, make([]byte, 4096)); err == nil {
		t.Error("read beyond the end")
	}
}

// Snapshot works while the caller holds the write lock.
func TestSnapshotLocked(t *testing.T) {
	path := newDatabase(t)
	db := open(t, path)
	lock, err := db.LockWrite(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s, err := db.Snapshot(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Release(); err != nil {
		t.Fatal(err)
	}
	image(t, s)
}

// tearIndex corrupts the wal-index header, as if a writer had died while updating it.
func tearIndex(t *testing.T, db *sqlitedb.DB) {
	t.Helper()
	var b [1]byte
	if _, err := db.Shm().ReadAt(b[:], 16); err != nil {
		t.Fatal(err)
	}
	b[0]++
	if _, err := db.Shm().WriteAt(b[:], 16); err != nil {
		t.Fatal(err)
	}
}

// Header fails on a torn wal-index, and Recover repairs it.
func TestRecover(t *testing.T) {
	testenv.Extended(t, "is slow")
	path := newDatabase(t)
	db := open(t, path)
	shell(t, path, "insert into t values(1,1)")
	tearIndex(t, db)
	if _, err := db.Header(t.Context()); !errors.Is(err, sqlitedb.ErrTornIndex) {
		t.Fatalf("header of a torn index: %v", err)
	}
	if err := db.Recover(t.Context()); err != nil {
		t.Fatal(err)
	}
	s, err := db.Snapshot(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	if got := query(t, image(t, s), "select count(*) from t"); got != "1" {
		t.Errorf("got %q", got)
	}
}

// RecentSnapshot always sees a consistent commit, despite concurrent commits, checkpoints and WAL restarts.
func TestLookIsWhole(t *testing.T) {
	testenv.Extended(t, "is slow")
	path := newDatabase(t, "create table u(v)", "insert into t values(1,0)", "insert into u values(0)")
	db := open(t, path)
	stop := make(chan struct{})
	writers := make(chan struct{})
	go func() {
		defer close(writers)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			script := "begin; update t set v=v+1; delete from u where rowid>1; insert into u select zeroblob(900) from generate_series(1,30); update u set v=(select v from t) where rowid=1; commit"
			if i%3 == 0 {
				script += "; pragma wal_checkpoint(restart)"
			}
			if out, err := exec.Command("sqlite3", "-cmd", ".timeout 10000", path, script).CombinedOutput(); err != nil {
				t.Errorf("write: %v: %s", err, out)
				return
			}
		}
	}()
	last := 0
	for range 60 {
		s, err := db.RecentSnapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		b := make([]byte, int(s.PageCount())*int(s.PageSize()))
		for no := range s.PageCount() {
			if err := s.ReadPage(no+1, b[int(no)*int(s.PageSize()):][:s.PageSize()]); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		fields := strings.Fields(query(t, b, "pragma journal_mode=delete; pragma integrity_check; select v from t; select v from u where rowid=1"))
		if len(fields) != 4 || fields[1] != "ok" || fields[2] != fields[3] {
			t.Fatalf("it has %q", fields)
		}
		now, err := strconv.Atoi(fields[2])
		if err != nil || now < last {
			t.Fatalf("%q after %d", fields[2], last)
		}
		last = now
	}
	close(stop)
	<-writers
	if last == 0 {
		t.Error("nothing was written meanwhile")
	}
}
