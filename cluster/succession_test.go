package cluster_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// A primary that disappears without notice is replaced as soon as its lease expires, without waiting for
// Raft's election timeout of twenty seconds or more.
func TestSuccession(t *testing.T) { virtualtest.Run(t, testSuccession) }

func testSuccession(t *testing.T) {
	w := newTestCluster(t)
	w.timing = cluster.TimingLAN()
	w.timing.Lease, w.timing.Raft = 2*time.Second, 20*time.Second
	w.startThree()
	stopSilently(t, w.primary())
	began := time.Now()
	next := w.primary()
	if took := time.Since(began); took > w.timing.Lease+time.Second {
		t.Errorf("%s is primary after %v of virtual time", next.name, took)
	}
	w.checkAcked(next)
}
