package consensus

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// heartbeatRouter decides which heartbeats take Raft's fast path, which bypasses the main loop so that a slow
// disk does not delay them. The library would use the fast path for all heartbeats. Here it is used only if
// this node is a follower in the heartbeat's term, because such a heartbeat changes neither term nor role.
//
// Other heartbeats can end a leadership or candidacy and change the term, so they go through the main loop.
// On the fast path, a deposed leader could store a concurrent proposal under the new leader's term and
// diverge permanently, and a candidate's term could move backward.
type heartbeatRouter struct {
	// handler is Raft's function for handling a heartbeat outside its main loop. It is set during startup,
	// before the fast path is enabled.
	handler func(raft.RPC)
	// loop delivers incoming RPCs to Raft's main loop. That includes any heartbeat that could change this
	// node's term or role.
	loop   chan raft.RPC
	closed <-chan struct{}

	// raft is the running Raft instance, used to check whether a heartbeat could change this node's term or
	// role. It is nil until startup has subscribed to Raft's state changes. Until then, every heartbeat is
	// queued for Raft like any other RPC.
	raft  atomic.Pointer[raft.Raft]
	calls sync.RWMutex // read-locked while handler runs
}

// handle processes a heartbeat directly if it cannot change this node's term or role, and otherwise passes
// it to Raft's main loop.
func (b *heartbeatRouter) handle(rpc raft.RPC) {
	if b.tryFastPath(rpc) {
		return
	}
	select {
	case b.loop <- rpc:
	case <-b.closed:
	}
}

// tryFastPath handles a heartbeat outside Raft's main loop if this node is a follower in the heartbeat's
// term. It reports whether it did so.
func (b *heartbeatRouter) tryFastPath(rpc raft.RPC) bool {
	r := b.raft.Load()
	beat, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if r == nil || !ok {
		return false
	}
	b.calls.RLock()
	defer b.calls.RUnlock()
	if r.State() != raft.Follower || r.CurrentTerm() != beat.Term {
		return false
	}
	b.handler(rpc)
	return true
}

// observe is called synchronously by Raft's main loop on each state change. When this node becomes a
// candidate, observe waits for the heartbeats that are being handled outside the main loop, so that they
// cannot race with the election.
func (b *heartbeatRouter) observe(o *raft.Observation) {
	if state, ok := o.Data.(raft.RaftState); ok && state == raft.Candidate {
		b.calls.Lock()
		defer b.calls.Unlock()
	}
}

// forward passes incoming RPCs to the main loop until Raft is closed.
func (b *heartbeatRouter) forward(from <-chan raft.RPC) {
	for {
		select {
		case rpc := <-from:
			select {
			case b.loop <- rpc:
			case <-b.closed:
				return
			}
		case <-b.closed:
			return
		}
	}
}

// Consumer implements [raft.Transport].
func (t *peerTransport) Consumer() <-chan raft.RPC { return t.heartbeats.loop }

// SetHeartbeatHandler implements [raft.Transport].
func (t *peerTransport) SetHeartbeatHandler(handler func(raft.RPC)) {
	t.heartbeats.handler = handler
	t.NetworkTransport.SetHeartbeatHandler(t.heartbeats.handle)
}
