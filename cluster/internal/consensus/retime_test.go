package consensus_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// A Raft leader steps down if it has no quorum for the LeaderLease timeout. TestRetimeExtendsLeaderLease raises
// the timeouts with Retime and stops the only follower. The leader must stay in office long after the original
// timeout.
func TestRetimeExtendsLeaderLease(t *testing.T) { virtualtest.Run(t, testRetimeExtendsLeaderLease) }

func testRetimeExtendsLeaderLease(t *testing.T) {
	const original = 50 * time.Millisecond
	w := newWorld(t)
	w.heartbeat = original
	leader := w.start("a")
	if err := leader.Bootstrap(w.ctx()); err != nil {
		t.Fatal(err)
	}
	leading := leader.leadAlone()
	if err := leader.Retime(consensus.Timing{Heartbeat: 20 * time.Second}); err != nil {
		t.Fatal(err)
	}
	w.heartbeat = 20 * time.Second
	follower := w.start("b")
	if err := leader.AddVoter(w.ctx(), follower.id, w.resolve(follower.id), 0); err != nil {
		t.Fatal(err)
	}
	follower.stop()
	select {
	case <-leading.Done():
		t.Error("the leader stepped down after its original leader lease")
	case <-time.After(10 * original):
	}
	if err := leader.Retime(consensus.Timing{Heartbeat: original}); err != nil {
		t.Errorf("lower the timers again: %v", err)
	}
}
