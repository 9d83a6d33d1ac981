package database

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// soleWithLongWAL returns a single voter whose row 1 is only in a WAL with many superseded frames. A reader prevents
// checkpoints. The file $1.backup has only row 77.
func soleWithLongWAL(t *testing.T, dir string) (s *testNode, reader *dbtest.Application, stop func()) {
	s = newNodeIn(t, dir)
	s.spoil(`cp $1 $1.backup; sqlite3 $1.backup 'INSERT INTO t VALUES(77)'`)
	reader = dbtest.NewApplication(t, s.path)
	reader.Run("BEGIN; SELECT * FROM t;")
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1); CREATE TABLE cache AS SELECT randomblob(100000) b;"+
		strings.Repeat("UPDATE cache SET b = randomblob(100000);", 5))
	return s, reader, s.lead(1)
}

func TestWALThatIsRemovedFromAFullDiskStaysOpen(t *testing.T) {
	testenv.Extended(t, "has many cases")
	t.Parallel()
	restart := func(s *testNode, want error) {
		if err := s.d.SoleWAL.RestoreAtStop(s.t.Context()); !errors.Is(err, want) {
			s.t.Errorf("the stop has the error %v, want %v", err, want)
		}
		s.restart()
	}
	type app = *dbtest.Application
	for name, c := range map[string]struct {
		happen func(s *testNode, reader app, stop func())
		rows   string
	}{
		"application stops": {func(_ *testNode, reader app, _ func()) { reader.Quit() }, "1"},
		"space is freed":    {func(s *testNode, _ app, _ func()) { s.spoil(`rm $1.filler`) }, "1"},
		"new term":          {func(s *testNode, reader app, stop func()) { stop(); reader.Quit(); s.lead(2) }, "1"},
		"both stop":         {func(s *testNode, reader app, stop func()) { stop(); reader.Quit(); restart(s, nil); s.lead(2) }, "1"},
		"backup is copied":  {func(s *testNode, reader app, _ func()) { s.spoil(`cp $1.backup $1`); reader.Quit() }, "77"},
		"backup is moved":   {func(s *testNode, reader app, _ func()) { s.spoil(`mv $1.backup $1`); reader.Quit() }, "77"},
		"lsnode stops first": {func(s *testNode, reader app, stop func()) {
			stop()
			restart(s, dbfile.ErrWALAbandoned)
			reader.Kill()
			s.lead(2)
		}, ""},
		"both are killed": {func(s *testNode, reader app, stop func()) {
			stop()
			s.crash()
			reader.Kill()
			s.spoil(`chmod 640 $1`) // changes the ctime
			s.lead(2)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, reader, stop := soleWithLongWAL(t, testenv.Tmpfs(t, t.TempDir(), 2<<20))
			s.spoil(`cat /dev/zero >$1.filler; rm $1-wal`)
			s.until("the advice", func() bool { return strings.Contains(s.status().Error, "stop the application, not lsnode") })
			c.happen(s, reader, stop)
			s.until("capture", func() bool { return s.status().State == api.StatePrimary })
			dbtest.WantRows(t, s.path, c.rows)
			if got, want := s.status().Warning != "", c.rows != "1"; got != want {
				t.Errorf("the warning is %q", s.status().Warning)
			}
			s.wantNoLossMarkers()
		})
	}
}

func (s *testNode) wantNoLossMarkers() {
	s.t.Helper()
	dbtest.WantOutput(s.t, dbtest.Run(s.t, "find", s.d.Dir, "-name", "rescuing-wal-*", "-o", "-name", "unreported-loss-*"), "")
}

func TestRescueSucceedsWithoutItsMarker(t *testing.T) {
	t.Parallel()
	s, reader, _ := soleWithLongWAL(t, t.TempDir())
	testenv.Must(t, os.MkdirAll(filepath.Join(s.d.Dir, "rescuing-wal-1", "obstacle"), 0o700))
	s.spoil(`rm $1-wal`)
	s.awaitReopened()
	reader.Quit()
	dbtest.WantRows(t, s.path, "1")
	dbtest.WantOutput(t, s.status().Warning, "")
}

// The rescued WAL has a commit that the log lacks, so the next scan finds a difference.
func TestSuccessfulRescueCausesNoWarningAfterAKill(t *testing.T) {
	t.Parallel()
	s, reader, stop := soleWithLongWAL(t, t.TempDir())
	stop()
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(2)")
	s.spoil(`rm $1-wal`)
	testenv.Must(t, s.d.SoleWAL.Restore(t.Context(), func() bool { return true }))
	s.crash()
	reader.Kill()
	s.lead(2)
	dbtest.WantRows(t, s.path, "1 2")
	dbtest.WantOutput(t, s.status().Warning, "")
}

func TestLossWarningThatCouldNotBeStoredSurvivesARestartUnlessAccepted(t *testing.T) {
	t.Parallel()
	for name, accept := range map[string]bool{"accepted": true, "not accepted": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, reader, stop := soleWithLongWAL(t, t.TempDir())
			stop()
			testenv.Must(t, s.d.SoleWAL.StampRemaining())
			s.restart()
			reader.Kill()
			s.spoil(`rm $1-wal $1-shm`)
			obstacle := filepath.Join(s.d.Dir, "replaced.json")
			testenv.Must(t, os.Mkdir(obstacle, 0o700))
			s.lead(2)()
			testenv.Must(t, os.Remove(obstacle))
			if accept {
				_, err := s.d.Warning.Accept()
				testenv.Must(t, err)
			}
			s.crash()
			s.lead(3)
			if got := s.status().Warning; strings.Contains(got, "rollback app --txid 1") == accept {
				t.Errorf("the warning is %q", got)
			}
			s.wantNoLossMarkers()
		})
	}
}

func TestRemovedWALIsNoticedWhileTheLogIsFull(t *testing.T) {
	t.Parallel()
	dir := testenv.Tmpfs(t, t.TempDir(), 1<<20)
	s := newNodeIn(t, t.TempDir())
	s.dir = dir
	s.restart()
	s.lead(1)
	dbtest.SQLite(t, s.path, "BEGIN; INSERT INTO t VALUES(1); CREATE TABLE large AS SELECT randomblob(2000000); COMMIT")
	s.until("a capture error", func() bool { return s.status().Error != "" })
	s.spoil(`rm $1-wal`)
	s.until("the rescue", func() bool { return strings.TrimSpace(dbtest.TrySQLite(s.path, "SELECT * FROM t")) == "1" })
}

func TestWALThatIsRemovedAfterAStopIsReported(t *testing.T) {
	t.Parallel()
	const insert = "INSERT INTO t VALUES(2)"
	for name, c := range map[string]struct {
		script, rows string
		lost         bool
	}{
		"untouched":             {`true`, "1", false},
		"removed":               {`rm $1-wal $1-shm`, "", true},
		"removed, then written": {`rm $1-wal $1-shm;` + leavingWAL(insert), "2", true},
		"checkpointed":          {`sqlite3 $1 '` + insert + `'`, "1 2", false},
		"backup copied":         {`rm $1-wal $1-shm; touch -r $1 $1.backup; cp -p $1.backup $1`, "77", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, reader, stop := soleWithLongWAL(t, t.TempDir())
			stop()
			testenv.Must(t, s.d.SoleWAL.StampRemaining())
			s.restart()
			reader.Kill()
			s.spoil(c.script)
			s.lead(2)
			dbtest.WantRows(t, s.path, c.rows)
			if got := s.status(); (got.WarningCode == api.CodeCommitsLost) != c.lost || (got.Warning != "") != c.lost {
				t.Errorf("the warning is %q, with the code %q", got.Warning, got.WarningCode)
			}
		})
	}
}
