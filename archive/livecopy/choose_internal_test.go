package livecopy

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
)

// A poll that guesses file names instead of listing them can miss recent commits. In this test, one poll cannot
// vouch for the last four seconds. The replica must therefore report four seconds of lag.
func TestUnconfirmedPoll(t *testing.T) {
	now, head := time.Now(), restore.Head{Position: walstream.Position{Epoch: 1, TXID: 5, Checksum: 7}}
	answers := []answer{{began: now, head: head}, {began: now, head: head, unconfirmed: 4 * time.Second}}
	if lag := now.Sub(assess(answers, head, now).current); lag != 4*time.Second {
		t.Errorf("lag %s, want 4s", lag)
	}
}
