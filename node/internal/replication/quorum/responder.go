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
type Responder struct {
	Shared *dbfile.Shared
	Ends   func() *Ends // returns the durable positions of all registered databases
	// OnHeartbeat is called as soon as a heartbeat arrives. It returns nil if this node does not follow the
	// sender in that epoch. Otherwise it returns a function, which the Responder calls with this node's log
	// positions once they are durable.
	OnHeartbeat func(from string, q Request) (compare func(own *Ends))
	Inventory   func(context.Context) Inventory
}

// streamTimeout limits how long a node keeps sending the further responses requested by [Request.More].
const streamTimeout = time.Second

// Handle registers the RPC methods with server, including those that earlier releases call.
func (a *Responder) Handle(server *rpc.Server) {
	server.Handle(Method, a.handle)
	a.handleReleased(server)
}

func (a *Responder) handle(ctx context.Context, from string, body []byte) (any, error) {
	var q Request
	if err := rpc.Decode(body, &q); err != nil {
		return nil, err
	}
	return a.respond(ctx, from, q, func(a Response) any { return a })
}

// respond returns the response to q, or a stream of responses if q.More is positive. form converts each
// response to the caller's wire format.
func (a *Responder) respond(ctx context.Context, from string, q Request, form func(Response) any) (any, error) {
	if q.More <= 0 {
		resp, err := a.firstResponse(ctx, from, q)
		return form(resp), err
	}
	return rpc.Parts(func(yield func(any, error) bool) {
		tail := a.Shared.TXLog.Tail()
		defer tail.Close()
		resp, err := a.firstResponse(ctx, from, q)
		ctx, cancel := context.WithTimeout(ctx, streamTimeout)
		defer cancel()
		for more := q.More; yield(form(resp), err) && more > 0; more-- {
			var names []string
			if names, err = tail.Next(ctx); ctx.Err() != nil {
				return // the primary sends a new request if it needs more
			}
			if err == nil {
				resp, err = a.acknowledge(q, names, nil)
			}
		}
	}), nil
}

// firstResponse returns the first response to q. Unless q.Survey is set, it first waits until the log has
// reached the positions in q.Await and flushes the log. A heartbeat from a node other than the followed
// primary gets an empty response.
func (a *Responder) firstResponse(ctx context.Context, from string, q Request) (Response, error) {
	if q.Survey {
		return Response{Inventory: a.Inventory(ctx)}, nil
	}
	var compare func(*Ends)
	if q.Heartbeat != nil {
		if compare = a.OnHeartbeat(from, q); compare == nil {
			return Response{}, nil
		}
	}
	names := slices.Sorted(maps.Keys(q.Await))
	for _, name := range names {
		goal := q.Await[name]
		if q.Epoch != 0 && uint64(goal.Epoch) != q.Epoch {
			return Response{}, rpc.Errorf(rpc.CodeBadRequest, "%s of %s is not a position in epoch %d", goal, name, q.Epoch)
		}
		if err := a.Shared.Await(ctx, name, goal); err != nil {
			return Response{}, err
		}
	}
	if err := a.Shared.TXLog.Sync(ctx); err != nil {
		return Response{}, err
	}
	resp, err := a.acknowledge(q, names, compare)
	for name, goal := range q.Await {
		if at := resp.Positions[name]; err == nil && q.Epoch != 0 && (at.Epoch != goal.Epoch || at.TXID < goal.TXID) {
			err = fmt.Errorf("acknowledge %s of %s: this node has discarded that commit, and its log is at %s", goal, name, at)
		}
	}
	return resp, err
}

// acknowledge returns the durable positions of the named databases, or of all databases for a heartbeat. The
// caller has already synced the log.
//
// Once a node has promised a higher epoch to a candidate, it must not acknowledge anything to the old
// primary. acknowledge therefore checks q.Epoch at the [dbfile.Gate], and holds the gate while it reads the
// positions, so that no promise can complete in between.
func (a *Responder) acknowledge(q Request, names []string, compare func(*Ends)) (Response, error) {
	if q.Epoch != 0 {
		release, err := a.Shared.Gate.Enter(walstream.Epoch(q.Epoch))
		if err != nil {
			return Response{}, err
		}
		defer release()
	}
	if compare != nil {
		own := a.Ends()
		compare(own)
		if own.Digest() == q.Digest {
			return Response{Equal: true, Clock: time.Now().UnixMilli()}, nil
		}
		return Response{Positions: own.Positions, Clock: time.Now().UnixMilli()}, nil
	}
	have := make(map[string]walstream.Position, len(names))
	for _, name := range names {
		have[name] = a.Shared.TXLog.Durable(name)
	}
	return Response{Positions: have}, nil
}
