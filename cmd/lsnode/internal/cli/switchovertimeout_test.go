package cli

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// The running job gets 30 s of that time, and the new primary's application must start in the rest.
func TestSwitchoverWaitsAMinuteByDefault(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", api.Status{})
	before := time.Now()
	if got := call(t, nil, nil, "switchover", "--data-dir", n.dataDir); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	if began := n.switchoverDeadline.Load().Add(-time.Minute); began.Before(before) || began.After(time.Now()) {
		t.Errorf("the deadline is %s after the command's start, want a minute", n.switchoverDeadline.Load().Sub(before))
	}
}
