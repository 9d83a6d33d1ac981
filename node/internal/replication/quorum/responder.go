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
	// OnHeartbeat is called as soon as a heartbeat arrives. If the sender is this node's current primary and
	// the epoch matches, it returns a function; otherwise it returns nil. The Responder flushes the log and
	// then passes this node's positions to that function, which checks whether the node is behind the primary.
	OnHeartbeat func(from string, q Request) (compare func(own *Ends))
	Inventory   func(context.Context) Inventory
}

// streamTimeout limits how long a node keeps one request open to acknowledge newer commits as they arrive. It
// counts from the node's first response.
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

// respond returns the response to q, or a stream of responses if q asks for one. The last argument converts
// each response to the wire format that the sender expects.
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

// firstResponse builds the initial response to q. Normally it waits until this node has the requested commits,
// flushes the log, and reports the positions that are on disk.
//
// Two requests are answered immediately instead. A request for the list of this node's files gets that list. A
// heartbeat from a primary that this node does not follow gets an empty response.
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

// acknowledge builds a response that lists this node's durable positions in the named databases. A response to
// a heartbeat covers all databases. The caller has already synced the log.
//
// During an election, a node promises a candidate to stop acknowledging commits to the old primary. If q comes
// from such a primary, acknowledge fails. It holds [dbfile.Gate] while it reads the positions, so that the node
// cannot make that promise in the meantime.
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
