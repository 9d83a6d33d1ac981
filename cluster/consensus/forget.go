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
