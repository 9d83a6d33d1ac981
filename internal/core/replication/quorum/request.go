package quorum

import (
	"context"
	"encoding/json"
	"time"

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
	// The receiver of this request can respond several times, to acknowledge new commits as they reach its
	// disk. The More field limits the number of responses after the first. They stop at most one second after
	// the first response.
	More int `json:"more,omitempty"`
	// If Survey is set, the node responds with an [Inventory] of its logs and database files, instead of its
	// log positions. This works even if the node's disk is not writable.
	Survey bool `json:"survey,omitempty"`
	*Heartbeat
}

// Heartbeat tells a follower the primary's latest log positions, so that the follower can detect missing
// commits.
//
// It usually carries just a hash of those positions. The primary adds the full list unless the follower's last
// response matched. It also adds the list while live delivery of commits is failing. A follower that stamps its
// responses gets only the changes instead; see [Echo].
type Heartbeat struct {
	Digest    uint64                        `json:"digest"`
	Positions map[string]walstream.Position `json:"positions,omitempty"`
	// In a heartbeat from the primary, Synced holds each database's highest TXID that is durable on a quorum.
	// An entry is normally omitted if this follower has already received the same value.
	Synced map[string]walstream.TXID `json:"synced,omitempty"`
	// The primary sets Silent in its heartbeats while the external NATS server fails to deliver the live stream
	// of commits. The follower should then pull missing transactions immediately.
	Silent bool `json:"silent,omitempty"`
	// Deltas tells a read replica that the primary publishes deltas. Otherwise the replica must subscribe to
	// whole pages.
	Deltas bool `json:"deltas,omitempty"`
	// Clock is the current time in Unix milliseconds, from the clock with which the primary timestamps commits.
	Clock int64 `json:"clock,omitempty"`
	Echo  Echo  `json:"echo"`
}

// Echo ties a heartbeat to the follower's last response that the primary received.
//
// A heartbeat may be queued for long, so its arrival time does not date its positions. The follower can date them by
// its own clock, because the primary read them at least Held-Age after the follower sent that response.
type Echo struct {
	Stamp uint64 `json:"stamp,omitempty"` // the [Response.Stamp] of that response; 0 if there was none
	// Held is the time from the arrival of that response until the primary read [Heartbeat.Clock].
	Held time.Duration `json:"held,omitempty"`
	// Age is how much earlier than the clock the primary read its positions.
	Age time.Duration `json:"age,omitempty"`
	// Changed holds the positions that differ from those in the heartbeat that the response answered. With many
	// databases, complete lists would fill a slow link.
	Changed map[string]walstream.Position `json:"changed,omitempty"`
}

// Response is a node's answer to a [Request]. It normally reports how much of each database's transaction log
// the node has on disk.
type Response struct {
	// Equal is set in a response to a heartbeat if all of the node's log positions match the primary's. The
	// response then omits Positions.
	Equal     bool                          `json:"equal,omitempty"`
	Positions map[string]walstream.Position `json:"positions,omitempty"`
	// Clock is the node's time in Unix milliseconds. It is set only in response to a heartbeat.
	Clock int64 `json:"clock,omitempty"`
	// Stamp is a reading of the node's monotonic clock, which only that node can interpret. It is set in response to a
	// heartbeat that has an [Echo].
	Stamp uint64 `json:"stamp,omitempty"`
	// Partial means that Positions lists only the changes since the response that the heartbeat echoed.
	Partial bool `json:"partial,omitempty"`
	// Resend asks for all positions in the next heartbeat, because [Echo.Changed] did not suffice.
	Resend bool `json:"resend,omitempty"`
	// Advancing lists, in response to a heartbeat, the databases that lack commits and are making progress; see [Transfers].
	Advancing []string `json:"advancing,omitempty"`
	Inventory
}

// Inventory describes the logs and database files that a node has.
type Inventory struct {
	Epoch     uint64             `json:"epoch,omitempty"` // highest epoch that the node knows of
	Databases map[string]LastTxn `json:"databases,omitempty"`
	// Files lists the databases for which this node has a SQLite file that contains rows and is not replicated
	// yet. Only a primary can start replicating a file. If the current primary has no such file, it may hand
	// its role to this node.
	Files []string `json:"files,omitempty"`
	// Lacks lists the databases for which the node has log entries but no usable replica.
	Lacks []string `json:"lacks,omitempty"`
	// This field protects local changes from being lost when a database's replication resumes from another
	// node's file. It lists the databases that are no longer replicated but have a writable file on this node.
	// Applications may have changed those files.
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

// Query asks a node which commits or databases it has.
//
// If the node streams several responses, the callback receives them as they arrive. The callback must not
// block.
func Query(ctx context.Context, c Caller, node string, q Request, each func(Response)) (Response, error) {
	var last *Response
	err := c.CallParts(ctx, node, Method, q, func(body []byte) {
		var part Response
		if json.Unmarshal(body, &part) == nil && each != nil { // skipping a response only delays an acknowledgement
			each(part)
		}
	}, &last)
	if err != nil || last == nil {
		return Response{}, err
	}
	if each != nil { // the callback must see every response, whether streamed or not
		each(*last)
	}
	return *last, nil
}
