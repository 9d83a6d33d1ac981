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
	// Epoch is the sender's epoch if the sender is a primary that is collecting acknowledgements for its
	// commits. Otherwise it is 0.
	//
	// It lets the receiver reject an outdated primary once the election of a successor has begun.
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

// Heartbeat tells a follower where the primary's logs end, so that the follower can detect missing commits.
//
// It usually carries just a hash of the primary's positions. The positions themselves are added if the follower
// may be behind or commits are not being delivered.
type Heartbeat struct {
	Digest    uint64                        `json:"digest"`
	Positions map[string]walstream.Position `json:"positions,omitempty"`
	// Synced tells the follower up to which TXID each database is durable on a quorum. It normally omits
	// databases whose TXID has not changed since the follower's last response.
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
	// Equal replaces the list of positions in a response to a heartbeat. It means that the node's positions all
	// match the primary's.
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
	// Files names the databases for which this node has existing rows in a file that is not replicated yet. A
	// primary that lacks such a database can hand over to this node.
	Files []string `json:"files,omitempty"`
	// Lacks lists the databases for which the node has log entries but no usable replica. Earlier versions omit
	// it.
	Lacks []string `json:"lacks,omitempty"`
	// Used names the databases that are no longer replicated but have a writable file on this node.
	// Applications may have changed such a file, so resuming replication from another node could lose data.
	//
	// Earlier versions omit the field.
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

// Query asks a node which commits or databases it has. It falls back to the RPCs of earlier releases if
// necessary.
//
// If the node streams several responses, the callback receives them as they arrive. The callback must not
// block.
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
	// The node sent a single response instead of a stream. Earlier versions always do, and so does any node if
	// the request allows no extra responses. Pass that response to the callback too.
	if each != nil {
		each(read(*last))
	}
	return read(*last), nil
}
