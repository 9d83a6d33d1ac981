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
	// Epoch is the sender's epoch if the sender is a primary that will count the response as an acknowledgement
	// of its commits. Otherwise it is 0. A node that has promised to support a candidate in a higher epoch
	// rejects a request with a nonzero Epoch.
	Epoch uint64 `json:"epoch"`
	// Await asks the node not to respond until it has these positions on disk. It is keyed by database, and the
	// response covers only these databases.
	Await map[string]walstream.Position `json:"await,omitempty"`
	// More allows the node to send this many extra responses, which acknowledge newer commits as they arrive.
	// The node stops sending them after one second.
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
	// Synced tells the follower up to which TXID each database is durable on a quorum. It omits databases whose
	// TXID has not changed since the follower's last response.
	Synced map[string]walstream.TXID `json:"synced,omitempty"`
	// Silent is set if the external NATS server is failing to deliver the live stream of commits. The follower
	// should then pull missing transactions immediately.
	Silent bool `json:"silent,omitempty"`
	// Clock is the current time in Unix milliseconds, from the clock with which the primary timestamps commits.
	// Earlier versions send 0.
	Clock int64 `json:"clock,omitempty"`
}

// Response is a node's answer to a [Request]. It normally reports how much of each database's transaction log
// the node has on disk.
type Response struct {
	// Equal is set if the node is at the same position as the primary in every database. The node can tell from
	// a hash of those positions in the primary's heartbeat. Positions is then empty.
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
	// Used lists the databases that were removed from replication and have a writable file on this node.
	// Applications may have changed those files since the removal. Earlier versions omit the field.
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

// Query sends q to a node and returns its response. It falls back to the RPCs of earlier releases if necessary.
// A request can ask for a stream of responses; Query then passes them to the callback as they arrive. The
// callback must not block.
func Query(ctx context.Context, c Caller, node string, q Request, each func(Response)) (Response, error) {
	resp, err := call(ctx, c, node, Method, q, each, func(a Response) Response { return a })
	if rpc.Code(err) == rpc.CodeUnknownMethod {
		return queryReleased(ctx, c, node, q, each)
	}
	return resp, err
}

// call sends an RPC whose responses have type T. If the node streams several responses, call skips any that
// cannot be decoded. That is safe, because a skipped response only delays the news that a commit is on the
// node's disk.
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
