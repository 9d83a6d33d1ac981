package quorum

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/walstream"
)

// Responder serves other nodes' requests for this node's log positions. It is safe for concurrent use.
type Answerer struct {
	Shared *dbfile.Shared
	Ends   func() *Ends // returns the durable positions of all registered databases
	// OnHeartbeat is called as soon as a heartbeat arrives. It returns a function that is called with this
	// node's positions once they are durable, or nil if this node does not follow the sender in that epoch.
	Hear      func(from string, q Question) (compare func(own *Ends))
	Inventory func(context.Context) Inventory
}

// streamTimeout limits how long a node keeps sending the further responses requested by [Request.More].
const goingOn = time.Second

// Handle registers the RPC methods with server, including those of released versions.
func (a *Answerer) Handle(server *rpc.Server) {
	server.Handle(Method, a.handle)
	a.handleReleased(server)
}

func (a *Answerer) handle(ctx context.Context, from string, body []byte) (any, error) {
	var q Question
	if err := rpc.Decode(body, &q); err != nil {
		return nil, err
	}
	return a.answers(ctx, from, q, func(a Answer) any { return a })
}

// respond returns the response to q, or a stream of responses if q.More is positive. form converts each
// response to the caller's wire format.
func (a *Answerer) answers(ctx context.Context, from string, q Question, form func(Answer) any) (any, error) {
	if q.More <= 0 {
		answer, err := a.answer(ctx, from, q)
		return form(answer), err
	}
	return rpc.Parts(func(yield func(any, error) bool) {
		tail := a.Shared.TXLog.Tail()
		defer tail.Close()
		answer, err := a.answer(ctx, from, q)
		ctx, cancel := context.WithTimeout(ctx, goingOn)
		defer cancel()
		for more := q.More; yield(form(answer), err) && more > 0; more-- {
			var names []string
			if names, err = tail.Next(ctx); ctx.Err() != nil {
				return // the primary sends a new request if it needs more
			}
			if err == nil {
				answer, err = a.acknowledge(q, names, nil)
			}
		}
	}), nil
}

// firstResponse returns the first response to q. Except for a survey, it waits for the awaited positions
// and flushes the log first.
func (a *Answerer) answer(ctx context.Context, from string, q Question) (Answer, error) {
	if q.Survey {
		return Answer{Inventory: a.Inventory(ctx)}, nil
	}
	var compare func(*Ends)
	if q.Heartbeat != nil {
		if compare = a.Hear(from, q); compare == nil {
			return Answer{}, nil
		}
	}
	names := slices.Sorted(maps.Keys(q.Await))
	for _, name := range names {
		goal := q.Await[name]
		if q.Epoch != 0 && uint64(goal.Epoch) != q.Epoch {
			return Answer{}, rpc.Errorf(rpc.CodeBadRequest, "%s of %s is no position of epoch %d", goal, name, q.Epoch)
		}
		if err := a.Shared.Await(ctx, name, goal); err != nil {
			return Answer{}, err
		}
	}
	if err := a.Shared.TXLog.Sync(ctx); err != nil {
		return Answer{}, err
	}
	answer, err := a.acknowledge(q, names, compare)
	for name, goal := range q.Await {
		if at := answer.Positions[name]; err == nil && q.Epoch != 0 && (at.Epoch != goal.Epoch || at.TXID < goal.TXID) {
			err = fmt.Errorf("acknowledge %s of %s: this node has given it up, and its log stands at %s", goal, name, at)
		}
	}
	return answer, err
}

// acknowledge returns the durable positions of the named databases, or of all databases for a heartbeat. A
// node that has promised a higher epoch must never acknowledge a lower one. The gate is therefore entered
// after the fsync and held while the positions are read, so that no promise can be made in between.
func (a *Answerer) acknowledge(q Question, names []string, compare func(*Ends)) (Answer, error) {
	if q.Epoch != 0 {
		release, err := a.Shared.Gate.Enter(walstream.Epoch(q.Epoch))
		if err != nil {
			return Answer{}, err
		}
		defer release()
	}
	if compare != nil {
		own := a.Ends()
		compare(own)
		if own.Digest() == q.Digest {
			return Answer{Equal: true, Clock: time.Now().UnixMilli()}, nil
		}
		return Answer{Positions: own.Positions, Clock: time.Now().UnixMilli()}, nil
	}
	have := make(map[string]walstream.Position, len(names))
	for _, name := range names {
		have[name] = a.Shared.TXLog.Durable(name)
	}
	return Answer{Positions: have}, nil
}
