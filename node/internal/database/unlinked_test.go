package database

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
)

// A former primary quarantines its unlinked database file if the last commits have not reached a quorum. The
// log alone cannot preserve those commits: it is not a complete database, and it is reset when the node
// downloads a new replica.
func TestLoggedTailOfAReplacedFileIsKept(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		replace bool
		// synced is the last commit that is durable on a quorum. The node has logged rows 1 to 3 as commits 2
		// to 4, so 4 means that a quorum has every row.
		synced walstream.TXID
	}{"removed": {false, 2}, "made anew": {true, 2}, "with nothing that is here alone": {false, 4}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := deposed(t)
			s.d.Progress.SetSynced(1, c.synced)
			removeAll(t, s.path)
			if c.replace {
				dbtest.CreateTable(t, s.path)
			}
			dbtest.Must(t, s.d.Fence(t.Context()))
			if c.synced == 4 {
				s.wantQuarantined("")
				return
			}
			entry, copied := s.quarantineEntry()
			// The node does not know yet whether another node received commits 3 and 4. The quarantine entry
			// therefore reports one commit and marks that number as inexact.
			if entry.Commits() != 1 || entry.Exact || entry.Uncaptured != 0 || entry.From != s.at(2).String() {
				t.Errorf("kept %+v", entry)
			}
			dbtest.WantRows(t, copied, "1 2 3")
		})
	}
}

// If the database file was removed while lsnode was stopped, its unreplicated commits cannot be quarantined.
// The node reports their loss in an error message, unless it quarantined them earlier.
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
		var output strings.Builder
		s.d.Logger = slog.New(slog.NewTextHandler(&output, nil))
		if err := s.d.checkSource(timelineOf(cut), cut); err != nil {
			t.Error(err)
		}
		if got := strings.Contains(output.String(), "commits=2"); got == kept {
			t.Errorf("kept before: %t, and it says %q", kept, output.String())
		}
	}
}
