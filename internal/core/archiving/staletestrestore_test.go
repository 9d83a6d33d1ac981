package archiving

import (
	"errors"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// If each host has a directory of its own at the archive's path, a former primary's directory belongs to the cluster too.
// It says nothing about the archive that the primary writes.
func TestFollowerDeclinesATestRestoreFromAnEarlierPrimarysArchive(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		n, q := newTestNode(t, testURL), TestRestoreRequest{Database: "app", Destination: testURL}
		n.record(termRecord(4, ownAddress))
		if _, err := n.a.testRestoreLocally(n.ctx, q); !errors.Is(err, errElsewhere) || isArchiveDamage(err) {
			t.Errorf("in an earlier primary's archive: %v, want a refusal", err)
		}
		n.record(termRecord(5, rivalAddress))
		if _, err := n.a.testRestoreLocally(n.ctx, q); !isArchiveDamage(err) {
			t.Errorf("in the primary's archive, which lacks the database: %v, want damage", err)
		}
	})
}
