package quorum

import (
	"context"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/walstream"
)

// The RPC names that earlier releases use instead of [Method]. They must stay as long as a rolling upgrade
// from those releases is supported.
const (
	methodTip      = "node.tip"      // the primary's heartbeat to a follower
	methodStanding = "node.standing" // asks which logs and database files a node has
	// methodDurable is the RPC with which a primary asks a voter to confirm that commits are on disk.
	methodDurable = "node.durable"
	// methodReach is the RPC that waits until a node has the given positions on disk. A switchover uses it to
	// let the future primary catch up.
	methodReach = "node.reach"
)

// awaitRequest is the message with which earlier releases ask a node to respond once it has the given positions
// on disk.
type awaitRequest struct {
	Epoch     uint64                        `json:"epoch"`
	Positions map[string]walstream.Position `json:"positions"`
	More      int                           `json:"more,omitempty"`
}

// queryReleased sends q to a node that runs an earlier release, using the older RPC that corresponds to q.
func queryReleased(ctx context.Context, c Caller, node string, q Request, each func(Response)) (Response, error) {
	same := func(a Response) Response { return a }
	switch {
	case q.Survey:
		return call(ctx, c, node, methodStanding, q, each, same)
	case q.Heartbeat != nil:
		return call(ctx, c, node, methodTip, q, each, same)
	case q.Epoch == 0:
		return call(ctx, c, node, methodReach, awaitRequest{Positions: q.Await}, each, same)
	}
	return call(ctx, c, node, methodDurable, awaitRequest{q.Epoch, q.Await, q.More}, each,
		func(have map[string]walstream.Position) Response { return Response{Positions: have} })
}

// handleReleased registers handlers for the legacy RPCs, so that nodes running an earlier release can still
// query this node.
func (a *Responder) handleReleased(server *rpc.Server) {
	await := func(ctx context.Context, from string, body []byte) (any, error) {
		var r awaitRequest
		if err := rpc.Decode(body, &r); err != nil {
			return nil, err
		}
		return a.respond(ctx, from, Request{Epoch: r.Epoch, Await: r.Positions, More: r.More},
			func(a Response) any { return a.Positions })
	}
	server.Handle(methodDurable, await)
	server.Handle(methodReach, await)
	server.Handle(methodTip, a.handle)
	server.Handle(methodStanding, func(ctx context.Context, from string, _ []byte) (any, error) {
		return a.firstResponse(ctx, from, Request{Survey: true})
	})
}
