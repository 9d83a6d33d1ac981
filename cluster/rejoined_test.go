package cluster_test

import "testing"

// A new node follows a leader that was excluded by a quorum-loss recovery and has since rejoined. The new
// node first installs the recovery's Raft snapshot, which still lists that leader as excluded.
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
