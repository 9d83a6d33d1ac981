package database

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// unusableFiles lists shell scripts that damage a database's files, making it hard for lsnode to block writes.
// In the scripts, $1 is the database and $2 is a valid backup.
//
// The kept field is true if an unreplicated commit must still be saved despite the damage.
//
// The scripts run in other processes, because closing a descriptor in this one would drop SQLite's locks.
var unusableFiles = []struct {
	name, script string
	kept         bool
}{
	{"file emptied", `: >$1`, false},
	{"file emptied, WAL deleted by SQLite, file refilled", `: >$1; sqlite3 $1 .tables; cat $2 >$1; sqlite3 $1 .tables`, true},
	{"file overwritten with garbage", `yes | head -c 8192 >$1`, false},
	{"WAL removed", `rm $1-wal`, true},
	{"WAL replaced", `rm $1-wal; : >$1-wal`, true},
	{"WAL emptied", `: >$1-wal`, false},
	{"WAL overwritten with garbage", `yes | head -c 100000 >$1-wal`, false},
	{"index removed", `rm $1-shm`, true},
	{"index emptied", `: >$1-shm`, true},
	{"index overwritten with garbage", `yes | head -c 32768 | dd of=$1-shm conv=notrunc`, true},
	{"file replaced", `rm $1-wal $1-shm; mv $2 $1`, true},
}

// spoil runs a shell script with the node's database as $1 and a new, valid database as $2.
func (s *testNode) spoil(script string) {
	s.t.Helper()
	backup := filepath.Join(s.t.TempDir(), "backup.db")
	dbtest.CreateTable(s.t, backup)
	dbtest.Run(s.t, "sh", "-c", script+"; true", "sh", s.path, backup)
}

// wantLockedOut fails the test if an open connection or a new one can commit.
func (s *testNode) wantLockedOut(app *dbtest.Application) {
	s.t.Helper()
	if output := app.Run(".timeout 1\nINSERT INTO t VALUES(98);"); output == "" {
		s.t.Error("an open connection can still commit")
	}
	if output := dbtest.NewApplication(s.t, s.path).Run(".timeout 1\nCREATE TABLE late(a);"); output == "" {
		s.t.Error("a new connection can commit")
	}
}

// quarantined reports whether any database in quarantine has the given row.
func (s *testNode) quarantined(row string) bool {
	s.t.Helper()
	copies, err := filepath.Glob(filepath.Join(s.d.Quarantine.Path, "*", "app.db"))
	testenv.Must(s.t, err)
	for _, path := range copies {
		if dbtest.TrySQLite(path, "SELECT count(*) FROM t WHERE a="+row) == "1" {
			return true
		}
	}
	return false
}

// A former primary must block writes to its database even if the files are damaged. It must save unreplicated
// commits that are still readable, and then follow the new primary without a restart.
func TestFenceUnusableFiles(t *testing.T) {
	t.Parallel()
	for _, c := range unusableFiles {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			old, next, app, stop := followed(t)
			stop()
			app.Insert(77)
			old.spoil(c.script)
			testenv.Must(t, old.d.Fence(t.Context()))
			old.wantLockedOut(app)

			line := timelineOf(old.d.TXLog.Last("app"))
			defer next.lead(2)()
			dbtest.SQLite(t, next.path, "INSERT INTO t VALUES(4)")
			old.follow(next, 2, line, next.reach(5))
			dbtest.WantRows(t, old.path, "1 2 3 4")
			old.wantLockedOut(app)
			app.Quit() // Closing the old connection must not checkpoint its WAL into the replica.
			dbtest.WantRows(t, old.path, "1 2 3 4")
			if c.kept && !old.quarantined("77") {
				t.Error("the commit that was not captured is not in quarantine")
			}
		})
	}
}

// After a restart, a node must be able to block writes from an application that stayed connected, even if the
// WAL was deleted.
func TestFenceUnusableFilesAfterRestart(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	s.crash()
	app.Insert(4)
	s.spoil(`rm $1-wal`)
	testenv.Must(t, s.d.Fence(t.Context()))
	s.wantLockedOut(app)
	_, err := s.settle(timelineOf(), false)
	testenv.Must(t, err)
	dbtest.WantRows(t, s.path, "1 2 3")
}

// If the WAL is emptied while its wal-index still lists frames, the primary must step down instead of retrying
// forever to read those frames.
func TestPrimaryResignsWhenWALAndIndexDisagree(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	cancel, ended := s.begin(&Session{
		Epoch: 1, Valid: func() bool { return true }, Sole: func() bool { return false },
		HandOver: func(context.Context) error { return errors.New("no other node") },
	})
	defer cancel()
	s.reach(1)
	app := dbtest.NewApplication(t, s.path)
	app.Insert(1)
	s.reach(2)
	// This open read transaction keeps the next commit from being checkpointed.
	dbtest.NewApplication(t, s.path).Run("BEGIN; SELECT * FROM t;")
	app.Insert(2)
	s.reach(3)
	s.spoil(`: >$1-wal`)
	if err := ended(); !errors.Is(err, dbfile.ErrDisplaced) {
		t.Errorf("the term ended with %v", err)
	}
	testenv.Must(t, s.d.Fence(t.Context()))
	s.wantLockedOut(app)
}

// TestFollowerWithUnusableFiles checks that a follower repairs its replica after the database file, the WAL or
// the -shm file is emptied or deleted. An application stays connected the whole time.
func TestFollowerWithUnusableFiles(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"file emptied": `: >$1`, "WAL removed": `rm $1-wal`, "WAL emptied": `: >$1-wal`, "index emptied": `: >$1-shm`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			primary, s, app, stop := followed(t)
			defer stop()
			app.Insert(4)
			s.follow(primary, 1, timelineOf(), primary.reach(5))
			dbtest.NewApplication(t, s.path).Run("SELECT * FROM t;")
			s.spoil(script)
			app.Insert(5)
			s.follow(primary, 1, timelineOf(), primary.reach(6))
			dbtest.WantRows(t, s.path, "1 2 3 4 5")
		})
	}
}

// If another database is copied over a follower's file just before the node stops, the node quarantines that
// database at its next start.
func TestCopiedOverFollowerThenStopped(t *testing.T) {
	t.Parallel()
	for name, checkpointed := range map[string]bool{"WAL in use": false, "WAL checkpointed": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			primary, s, app, stop := followed(t)
			defer stop()
			app.Insert(4)
			s.follow(primary, 1, timelineOf(), primary.reach(5))
			if checkpointed {
				_, err := s.d.File.Checkpoint(sqlitefile.AllFrames)
				testenv.Must(t, err)
			}
			other := filepath.Join(t.TempDir(), "other.db")
			dbtest.CreateTable(t, other)
			dbtest.SQLite(t, other, "CREATE TABLE u(a); INSERT INTO t VALUES(77)")
			dbtest.Run(t, "cp", other, s.path)
			s.close()
			// TrySQLite runs sqlite3. As the last connection, it checkpoints any WAL that is present.
			dbtest.TrySQLite(s.path, "SELECT * FROM t")
			s.open()
			app.Insert(5)
			s.follow(primary, 1, timelineOf(), primary.reach(6))
			dbtest.WantRows(t, s.path, "1 2 3 4 5")
			s.wantQuarantined("77")
		})
	}
}
