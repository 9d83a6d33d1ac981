package quorum

import (
	"context"
	"encoding/json"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/walstream"
)

// Method is the name of the RPC that carries a [Request].
const Method = "node.positions"

// Request asks a node up to which position it has each database's log on disk.
type Request struct {
	// Epoch is the epoch of the primary that relies on the response, or 0 if none does. If it is not 0, a node
	// that has promised a higher epoch to a candidate rejects the request.
	Epoch uint64 `json:"epoch"`
	// Await delays the first response until the logs have reached these positions. That response lists only
	// these databases.
	Await map[string]walstream.Position `json:"await,omitempty"`
	// More asks the node to keep responding each time a log grows, up to this many times and for at most one
	// second.
	More int `json:"more,omitempty"`
	// Survey requests the node's [Inventory] instead of its log positions. This works even if the node's disk
	// is not writable.
	Survey bool `json:"survey,omitempty"`
	*Heartbeat
}

// Heartbeat tells a follower where the primary's logs end. Digest, a hash of all positions, is always set. The
// full Positions map is sent only if the follower may be behind, or if the live stream of commits is not being
// delivered.
type Heartbeat struct {
	Digest    uint64                        `json:"digest"`
	Positions map[string]walstream.Position `json:"positions,omitempty"`
	// Synced holds the TXID that is durable on a quorum, for each database where it changed since the
	// follower's last response.
	Synced map[string]walstream.TXID `json:"synced,omitempty"`
	// Silent is set if the external NATS server is failing to deliver the live stream of commits. The follower
	// should then pull missing transactions immediately.
	Silent bool `json:"silent,omitempty"`
	// Clock is the current time in Unix milliseconds, from the clock with which the primary timestamps commits.
	// Earlier versions send 0.
	Clock int64 `json:"clock,omitempty"`
}

// Response reports up to which position a node has each database's log on disk.
type Response struct {
	// Equal is set if the node's positions match the heartbeat's digest. Positions is then empty.
	Equal     bool                          `json:"equal,omitempty"`
	Positions map[string]walstream.Position `json:"positions,omitempty"`
	// Clock is the node's time in Unix milliseconds. It is set only in response to a heartbeat.
	Clock int64 `json:"clock,omitempty"`
	Inventory
}

// Inventory describes the logs and database files that a node has.
type Inventory struct {
	Epoch     uint64             `json:"epoch,omitempty"` // highest epoch that the node knows of
	Databases map[string]LastTxn `json:"databases,omitempty"`
	// Files lists the databases whose file on this node contains rows but is not replicated yet.
	Files []string `json:"files,omitempty"`
	// Lacks lists the databases for which the node has log entries but no usable replica. Earlier versions omit
	// it.
	Lacks []string `json:"lacks,omitempty"`
	// Used lists the unregistered databases for which the node has a writable file, which applications may have
	// changed since the database was unregistered. Earlier versions omit it.
	Used []string `json:"used,omitempty"`
}

// LastTxn identifies the last transaction in a node's log of a database.
type LastTxn struct {
	TXID  walstream.TXID  `json:"txid"`
	Epoch walstream.Epoch `json:"epoch"`
	At    time.Time       `json:"at"` // time of the transaction
}

// Caller calls methods of other nodes, as [rpc.Client.CallParts] does.
type Caller interface {
	CallParts(ctx context.Context, node, method string, in any, part func(body []byte), out any) error
}

// Query sends q to a node and returns its response. It falls back to the RPCs of earlier releases if
// necessary. If q.More is positive, the node streams responses, and Query passes them to the callback as
// they arrive. The callback must not block.
func Query(ctx context.Context, c Caller, node string, q Request, each func(Response)) (Response, error) {
	resp, err := call(ctx, c, node, Method, q, each, func(a Response) Response { return a })
	if rpc.Code(err) == rpc.CodeUnknownMethod {
		return queryReleased(ctx, c, node, q, each)
	}
	return resp, err
}

// call calls a method whose responses have type T. It skips a streamed response that cannot be decoded,
// since later acknowledgements supersede it.
func call[T any](ctx context.Context, c Caller, node, method string, request any, each func(Response),
	read func(T) Response) (Response, error) {
	var last *T
	err := c.CallParts(ctx, node, method, request, func(body []byte) {
		var part T
		if json.Unmarshal(body, &part) == nil && each != nil {
			each(read(part))
		}
	}, &last)
	if err != nil || last == nil {
		return Response{}, err
	}
	// The node sent a single response instead of a stream, as earlier versions do. Pass that response to the
	// callback too.
	if each != nil {
		each(read(*last))
	}
	return read(*last), nil
}
