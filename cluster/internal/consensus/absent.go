package consensus

import (
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// SilenceOf returns the time since a node last responded to this node, or since startup if it never did. Only the
// leader contacts non-voters.
func (c *Consensus) SilenceOf(nodeID string) time.Duration {
	return c.transport.silence(raft.ServerID(nodeID))
}

// Forget releases the state and the idle connections of the nodes for which former returns true.
func (c *Consensus) Forget(former func(nodeID string) bool) {
	t := c.transport
	t.mu.Lock()
	ids := slices.AppendSeq(slices.Collect(maps.Keys(t.lastResponse)), maps.Keys(t.misses))
	t.mu.Unlock()
	if ids = slices.DeleteFunc(ids, func(id raft.ServerID) bool { return !former(string(id)) }); len(ids) == 0 {
		return
	}
	for _, id := range ids {
		t.wake(id)
		t.mu.Lock()
		delete(t.lastResponse, id)
		delete(t.misses, id)
		t.mu.Unlock()
	}
	// Raft's transport keeps idle connections forever, and can only close those to all nodes together.
	t.CloseStreams()
}

// deadNonvoterPause is both the silence after which a non-voter counts as dead, and the pause between heartbeats to
// it from then on.
const deadNonvoterPause = 5 * time.Second

// pauseForDeadNonvoter runs after a failed heartbeat. Dead read replicas can be numerous, and each heartbeat to one
// costs a connection attempt.
func (t *peerTransport) pauseForDeadNonvoter(id raft.ServerID) {
	returned := t.returned.Next()
	if m, ok := t.member(id); !ok || m.Voter || t.silence(id) < deadNonvoterPause {
		return
	}
	t.mu.Lock()
	leading := t.leading
	t.mu.Unlock()
	select {
	case <-time.After(deadNonvoterPause):
	case <-returned:
	case <-leading.Done():
	}
}

// Returned tells the leader that a node has contacted it, and so may be back. The leader then retries the dead
// non-voters without delay.
func (c *Consensus) Returned() { c.transport.returned.Notify() }
