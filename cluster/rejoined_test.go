package cluster_test

import (
	"testing"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Nodes normally refuse Raft connections from members that "lsnode recover" has excluded. In this test, two
// excluded nodes rejoin, and one becomes leader. A new node then starts from an old Raft snapshot that still
// lists this leader as excluded. The new node must follow the leader anyway.
func TestNewNodeFollowsRejoinedLeader(t *testing.T) {
	virtualtest.Run(t, testNewNodeFollowsRejoinedLeader)
}

func testNewNodeFollowsRejoinedLeader(t *testing.T) {
	w, recovered, old := splitByRecovery(t, nil)
	startTogether(old)
	rejoin(w, recovered, old)
	recovered.stop()
	primary := w.primary()

	added := w.add("n4", nil)
	added.start(primary.c.Address())
	testenv.Eventually(t, "the new node follows", func() bool {
		s, current := added.c.Current()
		return current && len(s.Dropped) == 0
	})
}
