package database

import (
	"fmt"
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// stoppingSole returns a single voter whose term has ended with row 1 in its WAL and its log, and a replica of it. The
// file $1.backup has only row 77. The database is so large that a spot check skips the page of table t.
func stoppingSole(t *testing.T) (s, replica *testNode) {
	s = newTestNode(t)
	dbtest.SQLite(t, s.path, `PRAGMA page_size=512; PRAGMA journal_mode=WAL; CREATE TABLE t(a);
		CREATE TABLE filler AS SELECT zeroblob(300000)`)
	s.spoil(`cp $1 $1.backup; sqlite3 $1.backup 'INSERT INTO t VALUES(77)'`)
	stop := s.lead(1)
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1)")
	replica = newTestNode(t)
	replica.follow(s, 1, timelineOf(), s.reach(2))
	stop()
	return s, replica
}

func (s *testNode) wantEmptyWAL(want bool) {
	s.t.Helper()
	wal, err := os.Stat(s.path + "-wal")
	testenv.Must(s.t, err)
	if got := wal.Size() == 0; got != want {
		s.t.Errorf("the WAL is empty = %t, want %t", got, want)
	}
}

func (s *testNode) wantScans(want float64) {
	s.t.Helper()
	if got := s.d.Counts.Scans.Value(); got != want {
		s.t.Errorf("the file was scanned %v times, want %v", got, want)
	}
}

// wantReplicated starts the second term, and checks the rows of the file and of a replica that follows the log.
func (s *testNode) wantReplicated(replica *testNode, rows string) {
	s.t.Helper()
	line := timelineOf(s.d.TXLog.Last("app"))
	s.lead(2)
	dbtest.WantRows(s.t, s.path, rows)
	replica.follow(s, 2, line, s.d.TXLog.Last("app"))
	dbtest.WantRows(s.t, replica.path, rows)
}

// leavingWAL returns a script that runs SQL and does not checkpoint when it closes the database.
func leavingWAL(sql string) string {
	return fmt.Sprintf(`sqlite3 $1 '.dbconfig no_ckpt_on_close on' '%s'`, sql)
}

func TestChangesAfterTheWALWasEmptiedAreReplicated(t *testing.T) {
	t.Parallel()
	const insert = "INSERT INTO t VALUES(2);"
	for name, c := range map[string]struct {
		script, rows string
		scans        float64
	}{
		"read":                {`sqlite3 $1 'SELECT * FROM t'`, "1", 0},
		"commits in the WAL":  {leavingWAL(insert + insert), "1 2 2", 0},
		"checkpointed commit": {`sqlite3 $1 '` + insert + `'`, "1 2", 1},
		"restarted WAL":       {leavingWAL(insert + "PRAGMA wal_checkpoint(RESTART); PRAGMA user_version=1"), "1 2", 1},
		"backup copied":       {`touch -r $1 $1.backup; cp -p $1.backup $1`, "77", 1},
		"backup moved":        {`mv $1.backup $1`, "77", 1},
		"torn record":         {`truncate -s 40 $(dirname $1)/state/app/emptied.json`, "1", 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, replica := stoppingSole(t)
			testenv.Must(t, s.d.SoleWAL.Empty(t.Context()))
			s.restart()
			s.wantEmptyWAL(true)
			s.spoil(c.script)
			s.wantReplicated(replica, c.rows)
			s.wantScans(c.scans)
		})
	}
}

func TestRestartsWithoutCommitsScanNothing(t *testing.T) {
	t.Parallel()
	s, _ := stoppingSole(t)
	for i, clean := range []bool{true, true, false, true} {
		if clean {
			testenv.Must(t, s.d.SoleWAL.Empty(t.Context()))
		}
		s.restart()
		s.wantEmptyWAL(true)
		s.lead(walstream.Epoch(i + 2))()
		s.wantScans(0)
	}
}

// The main file is as recorded, but the log has moved on.
func TestRecordOfAnEarlierStopDoesNotHideALostWAL(t *testing.T) {
	t.Parallel()
	s, _ := stoppingSole(t)
	testenv.Must(t, s.d.SoleWAL.Empty(t.Context()))
	s.restart()
	stop := s.lead(2)
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(2)")
	s.reach(3)
	stop()
	s.restart()
	s.spoil(`rm $1-wal`)
	s.lead(3)
	s.wantScans(1)
}

func TestWALStaysIfItIsInUseOrNotLogged(t *testing.T) {
	t.Parallel()
	application := func(sql string) func(*testNode) {
		return func(s *testNode) { dbtest.NewApplication(s.t, s.path).Run(sql) }
	}
	commit := func(sql string) func(*testNode) {
		return func(s *testNode) { dbtest.SQLite(s.t, s.path, "INSERT INTO t VALUES(2);"+sql) }
	}
	for name, c := range map[string]struct {
		happen func(*testNode)
		rows   string
		empty  bool
	}{
		"idle connection":          {application("SELECT * FROM t;"), "1", false},
		"write transaction":        {application("BEGIN IMMEDIATE;"), "1", false},
		"late commit":              {commit(""), "1 2", false},
		"late checkpointed commit": {commit("PRAGMA wal_checkpoint(TRUNCATE)"), "1 2", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, replica := stoppingSole(t)
			c.happen(s)
			testenv.Must(t, s.d.SoleWAL.Empty(t.Context()))
			s.restart()
			s.wantEmptyWAL(c.empty)
			s.wantReplicated(replica, c.rows)
		})
	}
}

func TestBackupCopiedDuringTheStopIsNotRecordedAsLogged(t *testing.T) {
	t.Parallel()
	s, replica := stoppingSole(t)
	testenv.Must(t, s.d.SoleWAL.Empty(t.Context()))
	s.restart()
	s.lead(1)()
	s.spoil(`cp $1.backup $1`)
	testenv.Must(t, s.d.SoleWAL.Empty(t.Context()))
	s.restart()
	s.wantReplicated(replica, "77")
}
