package database

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// soleWithWAL returns a sole voter whose rows 1 to 3 are in the WAL and the log, but not in the main file.
func soleWithWAL(t *testing.T) (s *testNode, app *dbtest.Application, stop func()) {
	t.Helper()
	s = newTestNode(t)
	dbtest.CreateTable(t, s.path)
	app = dbtest.NewApplication(t, s.path)
	dbtest.NewApplication(t, s.path).Run("BEGIN; SELECT * FROM t;") // This open read transaction prevents checkpoints.
	stop = s.lead(1)
	for row := range 3 {
		app.Insert(row + 1)
		s.reach(walstream.TXID(row + 2))
	}
	return s, app, stop
}

// If the WAL is removed or emptied in a cluster with one voter, the node must restore the missing commits from
// lsnode's transaction log. The restore must not add a transaction to that log.
func TestSoleVoterRestoresLostWAL(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"WAL removed": `rm $1-wal`, "WAL emptied": `: >$1-wal`, "WAL and index removed": `rm $1-wal $1-shm`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, app, _ := soleWithWAL(t)
			before := s.d.TXLog.Last("app")
			s.spoil(script)
			s.until("the loss", func() bool { return s.status().State == api.StateRefused })
			s.until("capture", func() bool { return s.status().State == api.StatePrimary })
			// The node has now rebuilt the database, but the application still has the old WAL open. Closing
			// the application's connection must not corrupt the rebuilt database.
			app.Quit()
			if last := s.d.TXLog.Last("app"); last != before || s.status().Warning != "" {
				t.Errorf("the log went from %s to %s: %+v", before, last, s.status())
			}
			dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(4)")
			s.reach(5)
			dbtest.WantRows(t, s.path, "1 2 3 4")
			s.wantQuarantined("")
		})
	}
}

// In a cluster with one voter, lsnode accepts a database file that was replaced or reverted while it was
// stopped. The status must warn about that, and show the rollback command that restores the previous content.
func TestSoleVoterWarnsOfAnotherFile(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, warning, rows string }{
		"older state": {`rm $1-wal $1-shm`, "went back to transaction 1", ""},
		"replaced":    {`rm $1-wal $1-shm; sqlite3 $2 'INSERT INTO t VALUES(77)'; mv $2 $1`, "was replaced", "77"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _, stop := soleWithWAL(t)
			stop()
			s.close()
			s.spoil(c.script)
			s.open()
			s.lead(2)
			if got := s.status().Warning; !strings.Contains(got, c.warning) || !strings.Contains(got, "rollback app --txid 4") {
				t.Errorf("the warning is %q", got)
			}
			if got, want := s.status().WarningCode == api.CodeCommitsLost, name == "older state"; got != want {
				t.Errorf("the code reports lost commits = %t, want %t", got, want)
			}
			if got, want := s.status().Warning, "a rollback discards"; !strings.Contains(got, want) {
				t.Errorf("warning = %q, want %q in it", got, want)
			}
			dbtest.WantRows(t, s.path, c.rows)
		})
	}
}

// A new file often gets the inode number of the deleted one. No test can force that, so this one keeps the inode and
// makes the state record older than the file.
func TestSoleVoterWarnsOfRecreatedFileWithTheSameInode(t *testing.T) {
	t.Parallel()
	s, _, stop := soleWithWAL(t)
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, s.path, 0, unix.STATX_BTIME, &st) != nil || st.Mask&unix.STATX_BTIME == 0 {
		t.Skip("the file system records no creation times")
	}
	stop()
	s.close()
	s.spoil(`rm $1-wal $1-shm; sqlite3 $2 'INSERT INTO t VALUES(77)'; cp $2 $1`)
	testenv.Must(t, os.Chtimes(s.d.AppliedPath(), time.Time{}, time.Now().Add(-time.Hour)))
	s.open()
	s.lead(2)
	if got := s.status().Warning; !strings.Contains(got, "was replaced") {
		t.Errorf("the warning is %q", got)
	}
}

// A sole voter does not replicate a malformed file that replaces its database. It continues once an intact file
// is at the path.
func TestSoleVoterRefusesMalformedFile(t *testing.T) {
	t.Parallel()
	s, _, _ := soleWithWAL(t)
	before := s.d.TXLog.Last("app")
	malformed := filepath.Join(t.TempDir(), "malformed.db")
	dbtest.CreateTable(t, malformed)
	dbtest.Run(t, "dd", "if=/dev/zero", "of="+malformed, "bs=4096", "seek=1", "count=1", "conv=notrunc")
	s.spoil(fmt.Sprintf("mv %q $1", malformed))
	s.until("the refusal", func() bool {
		status := s.status()
		return status.State == api.StateRefused && strings.Contains(status.Error, "is malformed")
	})
	if last := s.d.TXLog.Last("app"); last != before {
		t.Errorf("the log went from %s to %s", before, last)
	}
	s.spoil(`rm -f $1-wal $1-shm; mv $2 $1`)
	s.reach(before.TXID + 1)
}

// The log starts after the commit of row 1, so only the removed WAL has its page.
func TestSoleVoterRescuesRemovedWALThatIsLongerThanItsLog(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{"WAL removed": `rm $1-wal`, "WAL and index removed": `rm $1-wal $1-shm`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTestNode(t)
			dbtest.CreateTable(t, s.path)
			reader := dbtest.NewApplication(t, s.path)
			reader.Run("BEGIN; SELECT * FROM t;")
			dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1); CREATE TABLE grown(a)")
			s.lead(1)
			before := s.d.TXLog.Last("app")
			s.spoil(script)
			s.awaitReopened()
			reader.Quit()
			dbtest.WantRows(t, s.path, "1")
			if last := s.d.TXLog.Last("app"); last != before {
				t.Errorf("the log ends at %s, want %s", last, before)
			}
			dbtest.WantOutput(t, s.status().Warning, "")
			s.wantQuarantined("")
		})
	}
}

// Syncs of the new file would confirm the commits that an open connection makes to the old one.
func TestSoleVoterStopsWritesToReplacedFile(t *testing.T) {
	t.Parallel()
	for name, removeFirst := range map[string]bool{"moved over": false, "removed, and replaced later": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, app, _ := soleWithWAL(t)
			s.watchStaleIndexes()
			if removeFirst {
				s.spoil(`rm $1`)
				s.until("the file is closed", func() bool { return s.status().State == api.StateRefused && !s.d.IsOpen() })
				app.Insert(4) // as with plain SQLite
			}
			s.spoil(`sqlite3 $2 'INSERT INTO t VALUES(77)'; mv $2 $1`)
			s.reach(5)
			if output := app.Run("INSERT INTO t VALUES(5);"); output == "" {
				t.Error("the open connection can still commit to the old file")
			}
			dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(78)")
			s.reach(6)
			dbtest.WantRows(t, s.path, "77 78")
			s.wantQuarantined("")
		})
	}
}

func TestSoleVoterLeavesRenamedFileWritable(t *testing.T) {
	t.Parallel()
	s, app, _ := soleWithWAL(t)
	app.Quit()
	s.spoil(`mv $1 $1.old`)
	s.until("the file is closed", func() bool { return s.status().State == api.StateRefused && !s.d.IsOpen() })
	dbtest.WantOutput(t, dbtest.TrySQLite(s.path+".old", "INSERT INTO t VALUES(4)"), "")
}
