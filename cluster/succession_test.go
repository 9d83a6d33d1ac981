package cluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
)

// A primary that disappears without notice is replaced as soon as its lease expires, without waiting for
// Raft's election timeout of twenty seconds or more.
func TestSuccession(t *testing.T) {
	t.Parallel()
	w := newTestCluster(t)
	w.timing = cluster.TimingLAN()
	w.timing.Lease, w.timing.Raft = 2*time.Second, 20*time.Second
	w.startThree()
	stopSilently(t, w.primary())
	began := time.Now()
	next := w.primary()
	t.Logf("%s is primary after %v", next.name, time.Since(began))
	// Search the nodes' logs for proof that the primary's silence triggered an election. A short failover time
	// would be an unreliable check: on a busy machine, the first election can fail, and Raft then has to repeat
	// it.
	if !slices.ContainsFunc(w.others(nil), func(n *node) bool { return n.log.Contains("no majority is in contact with the primary") }) {
		t.Error("nobody has stood for election because of the silence")
	}
	w.checkAcked(next)
}
