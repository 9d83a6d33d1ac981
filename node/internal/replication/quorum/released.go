package quorum

import (
	"context"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/walstream"
)

// The names under which released versions ask and answer. They stay as long as such a cluster may be upgraded node by
// node.
const (
	methodTip      = "node.tip"      // a heartbeat
	methodStanding = "node.standing" // a survey
	methodDurable  = "node.durable"  // positions are awaited for a primary; the answer is the positions alone
	methodReach    = "node.reach"    // positions are awaited for nobody
)

// awaiting is the request of methodDurable and methodReach.
type awaiting struct {
	Epoch     uint64                        `json:"epoch"`
	Positions map[string]walstream.Position `json:"positions"`
	More      int                           `json:"more,omitempty"`
}

// askReleased is [Ask] for a node of a released version.
func askReleased(ctx context.Context, c Caller, node string, q Question, each func(Answer)) (Answer, error) {
	same := func(a Answer) Answer { return a }
	switch {
	case q.Survey:
		return call(ctx, c, node, methodStanding, q, each, same)
	case q.Heartbeat != nil:
		return call(ctx, c, node, methodTip, q, each, same)
	case q.Epoch == 0:
		return call(ctx, c, node, methodReach, awaiting{Positions: q.Await}, each, same)
	}
	return call(ctx, c, node, methodDurable, awaiting{q.Epoch, q.Await, q.More}, each,
		func(have map[string]walstream.Position) Answer { return Answer{Positions: have} })
}

// handleReleased answers nodes of released versions.
func (a *Answerer) handleReleased(server *rpc.Server) {
	await := func(ctx context.Context, from string, body []byte) (any, error) {
		var r awaiting
		if err := rpc.Decode(body, &r); err != nil {
			return nil, err
		}
		return a.answers(ctx, from, Question{Epoch: r.Epoch, Await: r.Positions, More: r.More},
			func(a Answer) any { return a.Positions })
	}
	server.Handle(methodDurable, await)
	server.Handle(methodReach, await)
	server.Handle(methodTip, a.handle)
	server.Handle(methodStanding, func(ctx context.Context, from string, _ []byte) (any, error) {
		return a.answer(ctx, from, Question{Survey: true})
	})
}
