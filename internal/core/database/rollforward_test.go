package database

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// afterPowerLoss returns a former primary whose database file lost its last two commits in a simulated power
// loss. The file has rows 1 and 2, but the transaction log has rows 1 to 4.
func afterPowerLoss(t *testing.T) *testNode {
	t.Helper()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	stop := s.lead(1)
	s.reach(1)
	app := dbtest.NewApplication(t, s.path)
	add := func(row int) { app.Insert(row); s.reach(walstream.TXID(row + 1)) }
	add(1)
	add(2)
	before := filepath.Join(t.TempDir(), "before")
	for _, suffix := range []string{"", "-wal"} {
		dbtest.Run(t, "cp", s.path+suffix, before+suffix)
	}
	add(3)
	add(4)
	stop()
	s.close()
	app.Kill()
	testenv.Must(t, durable.Remove(s.path+"-shm"))
	for _, suffix := range []string{"", "-wal"} {
		// Use a new inode, so that lsnode cannot recognize the file by its identity.
		dbtest.Run(t, "mv", before+suffix, s.path+suffix)
	}
	s.open()
	return s
}

// After a power loss, a node must reapply the logged commits that its database file lacks. Commits that the
// cluster does not have must be saved for the operator.
func TestFileLosesPower(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		wrote string // row that an application inserts before lsnode starts
		cut   int    // Number of commits at the end of the log that are not in the cluster's history.
		// Whether the node recovers in order to become primary, instead of a follower.
		keep   bool
		repair bool
		rows   string   // expected rows in the file afterwards
		kept   []string // expected rows in each quarantine entry
		// Expected value of the Logged field in each quarantine entry.
		logged []uint64
	}{
		"as follower":                 {rows: "1 2 3 4"},
		"as candidate":                {keep: true, rows: "1 2 3 4"},
		"with a tail off the line":    {cut: 1, repair: true, rows: "1 2 3 4", kept: []string{"1 2 3 4"}, logged: []uint64{1}},
		"with more off the line":      {cut: 3, repair: true, rows: "1 2 3 4", kept: []string{"1 2 3 4"}, logged: []uint64{3}},
		"and was written to":          {wrote: "9", repair: true, rows: "1 2 9", kept: []string{"1 2 9"}, logged: []uint64{0}},
		"written to, as candidate":    {wrote: "9", keep: true, repair: true, rows: "1 2 9", kept: []string{"1 2 9"}, logged: []uint64{0}},
		"written to, and a tail, too": {wrote: "9", cut: 1, repair: true, rows: "1 2 3 4", kept: []string{"1 2 9", "1 2 3 4"}, logged: []uint64{0, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			s := afterPowerLoss(t)
			if c.wrote != "" {
				s.close()
				dbtest.SQLite(t, s.path, "INSERT INTO t VALUES("+c.wrote+")")
				s.open()
			}
			last := s.d.TXLog.Last("app")
			end := s.at(last.TXID)
			for range c.cut {
				end = s.at(end.TXID - 1)
			}
			repair, err := s.settle(timelineOf(end), c.keep)
			if err != nil || repair != c.repair {
				t.Fatalf("repair %t, %v", repair, err)
			}
			dbtest.WantRows(t, s.path, c.rows)
			if got := s.d.TXLog.Last("app"); got != end {
				t.Errorf("the log stands at %s, want %s", got, end)
			}
			var kept []string
			var logged []uint64
			entries, err := s.d.Quarantine.List()
			testenv.Must(t, err)
			for _, e := range entries {
				kept = append(kept, dbtest.Rows(t, s.d.Quarantine.Copy(e)))
				logged = append(logged, e.Logged)
			}
			if !slices.Equal(kept, c.kept) || !slices.Equal(logged, c.logged) {
				t.Errorf("kept %q with %v logged, want %q with %v", kept, logged, c.kept, c.logged)
			}
			if c.repair {
				s.wantRecord("of no use")
				return
			}
			s.wantRecord("a copy")
			if visible, _ := s.d.Progress.Position(); visible != end {
				t.Errorf("it shows %s, want %s", visible, end)
			}
		})
	}
}

// The test replaces the database file with an unrelated one, which the transaction log cannot bring up to date.
// The node must copy that file to its quarantine directory exactly once, without modifying it, and request a
// repair.
func TestLogDoesNotSuffice(t *testing.T) {
	t.Parallel()
	s := afterPowerLoss(t)
	s.close()
	for _, suffix := range []string{"-wal", "-shm"} {
		testenv.Must(t, durable.Remove(s.path+suffix))
	}
	other := filepath.Join(t.TempDir(), "other.db")
	dbtest.SQLite(t, other, "PRAGMA journal_mode=WAL; CREATE TABLE other(a); CREATE TABLE t(a); INSERT INTO t VALUES(7)")
	dbtest.Run(t, "mv", other, s.path)
	s.open()
	repair, err := s.settle(timelineOf(s.d.TXLog.Last("app")), false)
	if err != nil || !repair {
		t.Fatalf("repair %t, %v", repair, err)
	}
	entry, copied := s.quarantineEntry()
	if entry.Exact || entry.Uncaptured != 1 || entry.Logged != 0 {
		t.Errorf("kept %+v", entry)
	}
	dbtest.WantRows(t, copied, "7")
	s.wantRecord("of no use")
	if err := s.d.RepairFromLog(t.Context()); err == nil || !strings.Contains(err.Error(), dbfile.ErrNotInLog.Error()) {
		t.Errorf("rolled forward: %v", err)
	}
}
