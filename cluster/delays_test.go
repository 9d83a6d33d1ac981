package cluster

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/joining"
)

// A node that runs an older version can hold back elections after a quorum-loss recovery, but only for
// joining.NoticeTime. That period starts again after a long pause between election attempts.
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
