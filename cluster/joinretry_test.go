package cluster_test

import (
	"testing"

	"github.com/lsnode/lsnode/internal/virtualtest"
)

// A node that joins through a follower while the leader is dead retries until there is a new leader.
func TestJoinJustAfterLeaderDied(t *testing.T) { virtualtest.Run(t, testJoinJustAfterLeaderDied) }

func testJoinJustAfterLeaderDied(t *testing.T) {
	w := startThree(t)
	primary := w.primary()
	follower := w.others(primary)[0]
	primary.kill()
	w.add("n4", nil).start(follower.c.Address())
}
