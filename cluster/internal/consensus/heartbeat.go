package consensus

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// heartbeatRouter works around a race in the Raft library. The library handles heartbeats outside its main
// loop, so that a slow disk does not delay them. But a heartbeat can change the node's term or role while the
// main loop is using them. A deposed leader could then store an entry under the wrong term, or a candidate's
// term could move backward.
//
// The router therefore allows that shortcut only if this node is already a follower in the heartbeat's term.
// All other heartbeats go through the main loop.
type heartbeatRouter struct {
	// handler is Raft's function for handling a heartbeat outside its main loop. It is set during startup,
	// before the fast path is enabled.
	handler func(raft.RPC)
	// The loop channel delivers incoming RPCs to Raft's main loop, except for heartbeats that are safe to
	// handle immediately.
	loop   chan raft.RPC
	closed <-chan struct{}

	// raft supplies this node's current term and role. It is nil during startup, when all heartbeats are simply
	// passed to Raft's main loop.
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

// observe is called synchronously by Raft's main loop on each state change. When this node becomes a candidate,
// observe waits for other goroutines to finish handling incoming heartbeats. Otherwise such a heartbeat could
// reset the candidate to its old term or to follower.
func (b *heartbeatRouter) observe(o *raft.Observation) {
	if state, ok := o.Data.(raft.RaftState); ok && state == raft.Candidate {
		b.calls.Lock()
		defer b.calls.Unlock()
	}
}

// forward passes incoming RPCs to the main loop until Raft is closed. It first calls prepare, which may modify the request.
func (b *heartbeatRouter) forward(from <-chan raft.RPC, prepare func(raft.RPC)) {
	for {
		select {
		case rpc := <-from:
			prepare(rpc)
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
