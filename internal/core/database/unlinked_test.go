package database

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// TestLoggedTailOfAReplacedFileIsKept deletes a former primary's database file. If the last commits have not
// reached a quorum, the node must use its open file descriptor to copy the deleted file into the quarantine
// directory.
//
// The transaction log alone cannot preserve those commits, because it is reset when the node downloads a new
// replica.
func TestLoggedTailOfAReplacedFileIsKept(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		replace bool
		// synced is the last commit that a quorum has on disk. The node's own last commit is 4, so a lower
		// value leaves some commits only on this node.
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
			testenv.Must(t, s.d.Fence(t.Context()))
			if c.synced == 4 {
				s.wantQuarantined("")
				return
			}
			entry, copied := s.quarantineEntry()
			// The node's last two commits may have reached another node, so it does not count them as lost. To
			// avoid a quarantine entry with zero commits, it reports one, and marks the count as inexact.
			if entry.Commits() != 1 || entry.Exact || entry.Uncaptured != 0 || entry.From != s.at(2).String() {
				t.Errorf("kept %+v", entry)
			}
			dbtest.WantRows(t, copied, "1 2 3")
		})
	}
}

// TestLostTailIsTold deletes a former primary's database file, which has unreplicated commits. If the node is
// stopped at the time, it must log those commits as lost. If it still has the file open, it can save them in
// quarantine and must report no loss.
func TestLostTailIsTold(t *testing.T) {
	t.Parallel()
	for _, kept := range []bool{false, true} {
		s, app := deposed(t)
		app.Kill()
		cut := s.at(2)
		if kept {
			removeAll(t, s.path)
			testenv.Must(t, s.d.Fence(t.Context()))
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
