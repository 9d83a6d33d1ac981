package cluster

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/joining"
)

// If a removed node campaigns for primary, its election is postponed so that it can learn of its removal.
// TestElectionDelayIsBounded checks that the postponement lasts at most joining.NoticeTime. If the node
// campaigns again an hour later, the time limit starts over.
func TestElectionDelayIsBounded(t *testing.T) {
	var d delays
	start := time.Now()
	for passed := time.Duration(0); passed < 3*joining.NoticeTime; passed += time.Second {
		if got := d.within("n1", start.Add(passed)); got != (passed < joining.NoticeTime) {
			t.Fatalf("after %v, delayed is %v", passed, got)
		}
	}
	if !d.within("n1", start.Add(time.Hour)) {
		t.Error("a node that returns an hour later is not delayed again")
	}
}
