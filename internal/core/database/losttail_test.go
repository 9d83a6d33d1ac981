package database

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Recovery drops a transaction with a frame that lacks its checksum, and all later ones. A sole voter restores them,
// or else warns.
func TestSoleVoterRestoresCommitsThatRecoveryDropped(t *testing.T) {
	t.Parallel()
	crashAfter := func(sql string) func(*testing.T, string) {
		return func(t *testing.T, path string) {
			app := dbtest.NewApplication(t, path)
			app.Run(sql)
			app.Kill()
		}
	}
	truncate := func(t *testing.T, path string) {
		testenv.Must(t, os.Truncate(path+"-wal", sqlitefile.FrameOffset(4, 4096)))
	}
	damage := func(suffix string, offset int64) func(*testing.T, string) {
		return func(t *testing.T, path string) {
			dbtest.Run(t, "sh", "-c", `printf damaged | dd of="$0" bs=1 seek="$1" conv=notrunc`, path+suffix, fmt.Sprint(offset))
		}
	}
	for name, c := range map[string]struct {
		unlogged  string // SQL that runs after the node's death
		meanwhile func(*testing.T, string)
		rows      string
		warns     bool
	}{
		"untouched":               {rows: "1 2 3 4"},
		"unlogged commit":         {unlogged: "INSERT INTO t VALUES(5);", rows: "1 2 3 4 5"},
		"open transaction":        {unlogged: "PRAGMA cache_size=1; BEGIN; INSERT INTO t VALUES(zeroblob(200000));", rows: "1 2 3 4"},
		"read since":              {meanwhile: crashAfter("SELECT * FROM t;"), rows: "1 2 3 4"},
		"committed since":         {meanwhile: crashAfter("INSERT INTO t VALUES(9);"), rows: "1 9", warns: true},
		"unlogged commit damaged": {unlogged: "INSERT INTO t VALUES(5);", meanwhile: damage("-wal", sqlitefile.FrameOffset(5, 4096)+2000), rows: "1 2 3 4"},
		"main file changed":       {meanwhile: damage("", 2000), rows: "1", warns: true},
		"frame of another WAL":    {meanwhile: damage("-wal", sqlitefile.FrameOffset(4, 4096)+8), rows: "1", warns: true},
		"frames missing":          {meanwhile: truncate, rows: "1", warns: true},
		"frame damaged":           {meanwhile: damage("-wal", sqlitefile.FrameOffset(4, 4096)+2000), rows: "1", warns: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTestNode(t)
			dbtest.CreateTable(t, s.path)
			app, reader := dbtest.NewApplication(t, s.path), dbtest.NewApplication(t, s.path)
			reader.Run("BEGIN; SELECT * FROM t;") // prevents checkpoints
			stop := s.lead(1)
			for row := 1; row <= 4; row++ { // one frame each
				app.Insert(row)
				s.reach(walstream.TXID(row + 1))
			}
			stop()
			s.close()
			app.Run(c.unlogged)
			app.Kill()
			reader.Kill()
			awaitUnlocked(t, s.path)
			dbtest.Unseal(t, s.path, 2)
			dbtest.Unseal(t, s.path, 3)
			if c.meanwhile != nil {
				c.meanwhile(t, s.path)
			}
			for epoch := range walstream.Epoch(2) { // The result must survive another recovery.
				s.open()
				stop = s.lead(2 + epoch)
				dbtest.WantRows(t, s.path, c.rows)
				if got := s.status().Warning; strings.Contains(got, "rollback app --txid 5") != c.warns {
					t.Errorf("the warning is %q", got)
				}
				stop()
				s.close()
			}
			s.open()
		})
	}
}

// An application that runs before the node restarts deletes the WAL when it closes.
func TestSoleVoterWarnsIfWALWithoutChecksumsIsGone(t *testing.T) {
	t.Parallel()
	for _, repaired := range []bool{false, true} {
		s := newTestNode(t)
		dbtest.CreateTable(t, s.path)
		app, reader := dbtest.NewApplication(t, s.path), dbtest.NewApplication(t, s.path)
		reader.Run("BEGIN; SELECT * FROM t;") // prevents checkpoints
		stop := s.lead(1)
		app.Insert(1)
		s.reach(2)
		stop()
		app.Insert(2)
		app.Insert(3)
		dbtest.Unseal(t, s.path, 2)
		rows := "1 2 3 9"
		if !repaired {
			app.Run("BEGIN IMMEDIATE;")
			rows = "1 9"
		}
		stop = s.lead(2)
		s.reach(4)
		if repaired {
			testenv.Eventually(t, "the capture runs", s.d.Capture.Running)
			_, err := s.d.Flush(t.Context())
			testenv.Must(t, err)
		}
		stop()
		s.close()
		app.Kill()
		reader.Kill()
		awaitUnlocked(t, s.path)
		dbtest.TrySQLite(s.path, "INSERT INTO t VALUES(9)")
		s.open()
		s.lead(3)
		dbtest.WantRows(t, s.path, rows)
		if got := s.status().Warning; strings.Contains(got, "rollback app --txid 4") == repaired {
			t.Errorf("repaired: %t, but the warning is %q", repaired, got)
		}
	}
}

// awaitUnlocked waits until a closed database has no locks, so that the next connection runs recovery. A process that
// a parallel test is starting shares the node's OFD locks until it calls exec.
func awaitUnlocked(t *testing.T, path string) {
	t.Helper()
	for _, name := range []string{path, path + "-shm"} {
		f, err := os.Open(name)
		testenv.Must(t, err)
		testenv.Eventually(t, "the release of "+name, func() bool {
			lock := unix.Flock_t{Type: unix.F_WRLCK}
			testenv.Must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock))
			return lock.Type == unix.F_UNLCK
		})
		testenv.Must(t, f.Close())
	}
}
