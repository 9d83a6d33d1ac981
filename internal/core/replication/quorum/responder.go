package quorum

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/walstream"
)

// Responder serves other nodes' requests for this node's log positions. It is safe for concurrent use.
type Responder struct {
	Shared *dbfile.Shared
	Ends   func() *Ends // returns the durable positions of all registered databases
	// OnHeartbeat is called when a heartbeat arrives. It returns nil if the heartbeat is not from this node's
	// current primary and epoch.
	//
	// Otherwise it returns a function that detects lag. The Responder flushes the log and calls that function
	// with this node's durable positions and its response, which the function may amend.
	OnHeartbeat func(from string, q Request) (compare func(own *Ends, resp *Response))
	Inventory   func(context.Context) Inventory
}

// One request from the primary can start a stream of acknowledgements for new commits. streamTimeout limits how
// long the stream lasts after its first acknowledgement. The primary then sends a new request if it needs more.
const streamTimeout = time.Second

// Handle registers the RPC method with server.
func (a *Responder) Handle(server *rpc.Server) { server.Handle(Method, a.handle) }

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

// firstResponse answers another node's [Request], which usually asks for this node's log positions. If the
// request asks for a stream of responses, the result is the first one.
//
// Before reporting positions, firstResponse waits until the commits in q.Await have arrived, and flushes the
// log to disk.
func (a *Responder) firstResponse(ctx context.Context, from string, q Request) (Response, error) {
	if q.Survey {
		return Response{Inventory: a.Inventory(ctx)}, nil
	}
	var compare func(*Ends, *Response)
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

// The acknowledge method builds a response that reports which commits this node has on disk. The caller has
// already synced the log.
//
// During an election, a node promises to stop acknowledging the old primary's commits. [dbfile.Gate] is a lock
// that enforces this promise by rejecting requests from old epochs. For a primary's request, the method holds
// that lock while it reads the log positions. No promise can thus take effect between the epoch check and the
// read.
func (a *Responder) acknowledge(q Request, names []string, compare func(*Ends, *Response)) (Response, error) {
	if q.Epoch != 0 {
		release, err := a.Shared.Gate.Enter(walstream.Epoch(q.Epoch))
		if err != nil {
			return Response{}, err
		}
		defer release()
	}
	if compare != nil {
		own := a.Ends()
		resp := Response{Equal: own.Digest() == q.Digest, Clock: time.Now().UnixMilli()}
		if !resp.Equal {
			resp.Positions = own.Positions
		}
		compare(own, &resp)
		return resp, nil
	}
	have := make(map[string]walstream.Position, len(names))
	for _, name := range names {
		have[name] = a.Shared.TXLog.Durable(name)
	}
	return Response{Positions: have}, nil
}
