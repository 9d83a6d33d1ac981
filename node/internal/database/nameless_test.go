package database

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
)

// A former primary's file that has lost its name is kept if its last commits are in this node's log
// alone: the log has no whole database, and is begun anew with the next copy.
func TestLoggedTailOfAReplacedFileIsKept(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		replace bool
		synced  walstream.TXID // what a majority has: row 1 or all
	}{"removed": {false, 2}, "made anew": {true, 2}, "with nothing that is here alone": {false, 4}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := deposed(t)
			s.d.Progress.SetSynced(1, c.synced)
			removeAll(t, s.path)
			if c.replace {
				dbtest.Table(t, s.path)
			}
			dbtest.Must(t, s.d.Fence(t.Context()))
			if c.synced == 4 {
				s.keeps("")
				return
			}
			entry, copied := s.kept()
			// Nobody has said yet whether the cluster has these two.
			if entry.Commits() != 1 || entry.Exact || entry.Uncaptured != 0 || entry.From != s.at(2).String() {
				t.Errorf("kept %+v", entry)
			}
			dbtest.WantRows(t, copied, "1 2 3")
		})
	}
}

// Where the file was removed while lsnode did not run, nothing is left to be kept: it is told what
// the log had alone, unless that was kept before.
func TestLostTailIsTold(t *testing.T) {
	t.Parallel()
	for _, kept := range []bool{false, true} {
		s, app := deposed(t)
		app.Kill()
		cut := s.at(2)
		if kept {
			removeAll(t, s.path)
			dbtest.Must(t, s.d.Fence(t.Context()))
		}
		s.close()
		removeAll(t, s.path)
		s.open()
		var said strings.Builder
		s.d.Logger = slog.New(slog.NewTextHandler(&said, nil))
		if err := s.d.fit(began(cut), cut); err != nil {
			t.Error(err)
		}
		if got := strings.Contains(said.String(), "commits=2"); got == kept {
			t.Errorf("kept before: %t, and it says %q", kept, said.String())
		}
	}
}
