package cluster

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/joining"
)

// After "lsnode recover", an election that involves a node of an older version is postponed, so that excluded
// nodes can be notified first. The postponement must end after joining.NoticeTime. A node that returns much
// later must get a new postponement.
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
