package database

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestFileWrittenOverWhileStopped overwrites a primary's database file while lsnode is stopped, keeping the
// inode number. After a restart, the node must not mistake the new content for application commits and log it.
// If the content came from an unrelated database, the node must save a copy for the operator.
func TestFileWrittenOverWhileStopped(t *testing.T) {
	t.Parallel()
	const schema = "CREATE TABLE u(a);"
	for _, c := range []struct {
		// name is the name of the case. The fields first and later hold SQL to run before and after replication
		// starts.
		name, first, later string
		other              string // SQL that creates the replacement; "" means an earlier state of the same database
		anew               bool   // the replacement is a new file that reuses the inode number
		kept               string
	}{
		{name: "an earlier state", kept: ""},
		{name: "another database", first: schema, other: "INSERT INTO t VALUES(77);", kept: "77"},
		{name: "another database, the log has the schema", later: schema, other: "INSERT INTO t VALUES(77);", kept: "77"},
		{name: "another cluster's database", other: "PRAGMA schema_version=1500000000; VACUUM; VACUUM; INSERT INTO t VALUES(77);", kept: "77"},
		{name: "another file", other: schema + "INSERT INTO t VALUES(78);", anew: true, kept: "78"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newTestNode(t)
			dbtest.CreateTable(t, s.path)
			dbtest.SQLite(t, s.path, c.first)
			stop := s.lead(1)
			app := dbtest.NewApplication(t, s.path)
			app.Insert(1, 2)
			s.reach(3)
			from := filepath.Join(t.TempDir(), "from.db")
			if c.other == "" {
				dbtest.Run(t, "cp", s.path, from)
				dbtest.Run(t, "cp", s.path+"-wal", from+"-wal")
				dbtest.SQLite(t, from, "PRAGMA wal_checkpoint(TRUNCATE)")
			} else {
				dbtest.CreateTable(t, from)
				dbtest.SQLite(t, from, c.other)
			}
			app.Insert(3)
			last := s.reach(4)
			if c.later != "" {
				app.Run(c.later)
				last = s.reach(5)
			}
			stop()
			s.close()
			app.Kill()
			dbtest.Run(t, "rm", "-f", s.path+"-wal", s.path+"-shm")
			if c.anew {
				recreateWithSameInode(t, s.path)
			}
			dbtest.Run(t, "cp", from, s.path)
			s.open()
			repair, err := s.settle(timelineOf(last), true)
			testenv.Must(t, err)
			s.wantQuarantined(c.kept)
			if !repair {
				dbtest.WantRows(t, s.path, "1 2 3")
			}
			if got := s.d.TXLog.Last("app"); got != last {
				t.Errorf("the log stands at %s, not at %s", got, last)
			}
		})
	}
}

// recreateWithSameInode replaces a file with a new, empty one that has the same inode number. It skips the test
// if the file system does not reuse the number.
func recreateWithSameInode(t *testing.T, path string) {
	t.Helper()
	inode := func() uint64 {
		st, err := os.Stat(path)
		testenv.Must(t, err)
		return st.Sys().(*syscall.Stat_t).Ino
	}
	was, aside := inode(), t.TempDir()
	testenv.Must(t, os.Remove(path))
	for range 1000 {
		testenv.Must(t, os.WriteFile(path, nil, 0o600))
		if inode() == was {
			return
		}
		f, err := os.CreateTemp(aside, "")
		testenv.Must(t, err)
		testenv.Must(t, f.Close())
		// The loop creates files until one reuses the deleted file's inode number, and this one did not. Rename
		// it instead of deleting it, so that the next attempt cannot get the same wrong number.
		testenv.Must(t, os.Rename(path, f.Name()))
	}
	t.Skip("this file system gives no inode's number again")
}
