package cluster_test

import "testing"

// A new node must follow a leader that was once excluded from the cluster. In this test, "lsnode recover"
// excludes two nodes, they rejoin, and one of them becomes leader. A new node then starts from an old Raft
// snapshot, which still lists that leader as excluded.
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
