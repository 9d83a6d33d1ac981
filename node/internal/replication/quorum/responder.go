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
	// OnHeartbeat lets a follower compare its log positions with those in the primary's heartbeat. It is called
	// as soon as a heartbeat arrives, and returns nil if this node does not follow the sender in that epoch.
	// Otherwise it returns the comparison function. The Responder flushes the log and then calls that function
	// with this node's positions.
	OnHeartbeat func(from string, q Request) (compare func(own *Ends))
	Inventory   func(context.Context) Inventory
}

// streamTimeout limits how long a node keeps streaming acknowledgements after its first response to a request
// that sets [Request.More].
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

// respond returns the response to q, or a stream of responses if q.More is positive. The form function converts
// each response to the caller's wire format.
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
				// End the stream. The primary sends a new request if it needs more acknowledgements.
				return
			}
			if err == nil {
				resp, err = a.acknowledge(q, names, nil)
			}
		}
	}), nil
}

// firstResponse returns the first response to the request q. A request for the node's inventory (q.Survey) is
// answered immediately. A heartbeat gets an empty response unless this node follows its sender. Otherwise
// firstResponse waits until the log has reached the positions in q.Await, flushes the log, and reports the
// positions that are on disk.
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
// During an election, a node promises a candidate to reject lower epochs. From then on it must not acknowledge
// anything to the old primary. [dbfile.Gate] is the lock that enforces this promise. acknowledge checks q.Epoch
// there and holds the lock while it reads the positions, so that no promise can complete in between.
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
