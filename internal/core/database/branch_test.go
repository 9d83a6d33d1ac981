package database

import (
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// TestBranchPointIsKept checks that a former primary can reconstruct its database without the commits that a
// failover lost. This must work whether or not those commits reached the transaction log.
func TestBranchPointIsKept(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name string
		cut  walstream.TXID
		want string
		// If base is true, the test empties the transaction log. The old pages for undoing lost commits must
		// then come from a copy of the database instead of from the log.
		base bool
	}{
		{"logged and not captured", 3, "1 2", false},
		{"only not captured", 4, "1 2 3", false},
		{"no images", 4, "1 2 3", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s, app := deposed(t)
			now := filepath.Join(t.TempDir(), "now.db")
			dbtest.SQLite(t, s.path, "VACUUM INTO '"+now+"'")
			s.close()
			if tt.base {
				now = filepath.Join(t.TempDir(), "copy.db")
				app.Run("PRAGMA wal_checkpoint;")
				dbtest.Run(t, "cp", s.path, now)
			}
			app.Insert(4, 5)
			s.open()
			if tt.base {
				testenv.Must(t, s.d.Open(t.Context(), false)) // Opening also updates the table of page checksums to the end of the log.
				last, _ := s.d.TXLog.LastHeader("app")
				last.Kind, last.Pre = walstream.KindBase, walstream.Position{}
				testenv.Must(t, s.d.TXLog.Base(&last))
			}
			_, err := s.settle(timelineOf(s.at(tt.cut)), false)
			testenv.Must(t, err)
			entry, _ := s.quarantineEntry()
			path := filepath.Join(t.TempDir(), "branch.db")
			exact, err := s.d.Quarantine.BranchPoint(t.Context(), entry, now, path)
			if err != nil || !exact {
				t.Fatalf("exact %t, %v", exact, err)
			}
			dbtest.WantRows(t, path, tt.want)
		})
	}
}

// A log can start after the point where the cluster's history branched off, as on a replica that has skipped ahead. The
// commits before that start may have survived, so they do not count as lost.
func TestCommitsBeforeTheLogAreNotCountedAsLost(t *testing.T) {
	for name, c := range map[string]struct {
		logged, unlogged []int
		want             uint64
	}{
		"no later commit":    {want: 1}, // an estimate
		"logged commits":     {logged: []int{4, 5}, want: 2},
		"an unlogged commit": {unlogged: []int{4}, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, app := deposed(t)
			branch := s.at(3)
			base, _ := s.d.TXLog.LastHeader("app")
			base.Kind, base.Pre = walstream.KindBase, walstream.Position{}
			testenv.Must(t, s.d.TXLog.Base(&base))
			stop := s.lead(1)
			for _, row := range c.logged {
				app.Insert(row)
				s.reach(walstream.TXID(row + 1))
			}
			stop()
			s.close()
			app.Insert(c.unlogged...)
			s.open()
			_, err := s.settle(timelineOf(branch), false)
			testenv.Must(t, err)
			if entry, _ := s.quarantineEntry(); entry.Commits() != c.want || entry.Exact {
				t.Errorf("kept %+v, want at least %d commits", entry, c.want)
			}
		})
	}
}
