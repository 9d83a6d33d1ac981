package cluster_test

import (
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A node that joins through a follower while the leader is dead retries until there is a new leader.
func TestJoinJustAfterLeaderDied(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits out a 30 s lease")
	w := startThree(t)
	primary := w.primary()
	follower := w.others(primary)[0]
	primary.kill()
	w.add("n4", nil).start(follower.c.Address())
}
