package database

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// soleOnFullDisk returns a single voter whose log has no room for the commit of row 2, and a replica with row 1. The
// database and the log share a volume, on which a reader pins a large WAL.
func soleOnFullDisk(t *testing.T) (s, replica *testNode, reader *dbtest.Application) {
	testenv.Extended(t, "waits until a full disk counts as lasting")
	dir := testenv.Tmpfs(t, t.TempDir(), 8<<20)
	s = newNodeIn(t, dir)
	s.dir = dir
	s.restart()
	s.d.OpenLimiter = make(dbfile.Limiter, 1)
	dbtest.SQLite(t, s.path, "CREATE TABLE cache AS SELECT randomblob(400000) b")
	s.spoil(`cp $1 $1.backup; sqlite3 $1.backup 'INSERT INTO t VALUES(77)'`)
	reader = dbtest.NewApplication(t, s.path)
	reader.Run("BEGIN; SELECT * FROM t;")
	const update = "UPDATE cache SET b = randomblob(400000);"
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1);"+strings.Repeat(update, 8))
	s.lead(1)
	replica = newTestNode(t)
	replica.follow(s, 1, timelineOf(), s.reach(1))
	s.spoil(`cat /dev/zero >$1.filler; truncate -s -450000 $1.filler`)
	dbtest.SQLite(t, s.path, "BEGIN; INSERT INTO t VALUES(2);"+update+"COMMIT")
	s.until("a full disk", func() bool { return strings.Contains(s.status().Error, "no space left") })
	return s, replica, reader
}

func TestReclaimWaitsUntilTheLogIsStuckAndBacksOff(t *testing.T) {
	var s reclaimSchedule
	now := time.Now()
	if s.lasting(now, dbtest.At(1, 1)) || s.lasting(now.Add(lastingFull), dbtest.At(1, 2)) {
		t.Error("a log that advances counts as stuck")
	}
	if !s.lasting(now.Add(2*lastingFull), dbtest.At(1, 2)) {
		t.Error("a log that stays full does not count as stuck")
	}
	for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 30, 30} {
		s.attempted(now, now, nil)
		if got, want := s.next.Sub(now), seconds*time.Second; got != want {
			t.Errorf("delay = %v, want %v", got, want)
		}
		now = s.next
	}
	now = now.Add(time.Hour)
	s.attempted(now.Add(-time.Minute), now, nil)
	if got, want := s.next.Sub(now), time.Second+restFactor*time.Minute; got != want {
		t.Errorf("delay after a quiet hour and a slow attempt = %v, want %v", got, want)
	}
}

func TestWritesResumeAfterALongReadHasFilledTheDisk(t *testing.T) {
	t.Parallel()
	s, replica, reader := soleOnFullDisk(t)
	s.until("the advice", func() bool { return strings.Contains(s.status().Error, "read transaction") })
	reader.Run("COMMIT;")
	s.reach(2)
	dbtest.WantOutput(t, reader.Run("BEGIN; INSERT INTO t VALUES(3); UPDATE cache SET b = randomblob(400000); COMMIT;"), "")
	replica.follow(s, 1, timelineOf(), s.reach(3))
	dbtest.WantRows(t, replica.path, "1 2 3")
	dbtest.WantOutput(t, s.status().Error+s.status().Warning, "")
	s.wantScans(2) // one for the adoption
}

func TestScanThatFindsTheDiskFullAgainKeepsTheFileOpen(t *testing.T) {
	t.Parallel()
	// cp empties the file first, and fails if the node takes any of that space.
	const copyBackup = `cp $1.backup $1 || { : >$1.filler; cp $1.backup $1; }; `
	for name, c := range map[string]struct {
		script, rows string
		warns        bool
	}{
		"space is freed":          {`rm $1.filler`, "1 2", false},
		"backup is moved":         {`mv $1.backup $1; rm $1.filler`, "77", true},
		"backup is copied":        {copyBackup + `rm $1.filler`, "77", true},
		"copied, then still full": {copyBackup + `sleep 2; rm $1.filler`, "77", true},
		"application checkpoints": {`rm $1.filler; sqlite3 $1 '.timeout 5000' 'UPDATE cache SET b = 1' 'PRAGMA wal_checkpoint'`, "1 2", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, replica, reader := soleOnFullDisk(t)
			// The scan needs a slot, so the disk is full again before it starts.
			s.d.OpenLimiter <- struct{}{}
			reader.Quit()
			s.until("the truncation", func() bool { wal, err := os.Stat(s.path + "-wal"); return err == nil && wal.Size() == 0 })
			s.spoil(`cat /dev/zero >>$1.filler`)
			<-s.d.OpenLimiter
			s.until("another scan", func() bool { return s.d.Counts.Scans.Value() >= 3 })
			if got := s.status(); got.State != api.StatePrimary || !strings.Contains(got.Error, "no space left") {
				t.Errorf("the state is %q with the error %q, want a primary with a full disk", got.State, got.Error)
			}
			s.spoil(c.script)
			s.until("the file's content in the log", func() bool { return s.status().Error == "" && (s.status().Warning != "") == c.warns })
			replica.follow(s, 1, timelineOf(), s.reach(2))
			dbtest.WantRows(t, replica.path, c.rows)
		})
	}
}
