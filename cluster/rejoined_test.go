package cluster_test

import "testing"

// Nodes normally refuse Raft connections from members that "lsnode recover" has excluded. In this test, two
// excluded nodes rejoin, and one becomes leader. A new node then starts from an old Raft snapshot that still
// lists this leader as excluded. The new node must follow the leader anyway.
func TestNewNodeFollowsRejoinedLeader(t *testing.T) {
	t.Parallel()
	w, recovered, old := splitByRecovery(t, nil)
	startTogether(old)
	rejoin(w, recovered, old)
	recovered.stop()
	primary := w.primary()

	added := w.add("n4", nil)
	added.start(primary.c.Address())
	w.eventually("the new node follows", func() bool {
		s, current := added.c.Current()
		return current && len(s.Dropped) == 0
	})
}
