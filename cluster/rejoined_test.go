package cluster_test

import "testing"

// A node follows a leader that its own state lists as dropped, if that leader has rejoined. A new node is in
// this position after it has installed the recovery's snapshot.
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
