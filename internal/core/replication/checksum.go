package replication

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/walstream"
)

// MethodLookupChecksum is the RPC that asks a node for the last position in its transaction log at which a
// database had a given checksum.
const MethodLookupChecksum = "node.stood"

type lookupChecksumRequest struct {
	Database string             `json:"database"`
	Checksum walstream.Checksum `json:"checksum"`
}

type lookupChecksumResponse struct {
	// At is the last position in the node's transaction log at which the database had the requested checksum,
	// or zero if there is none.
	At walstream.Position `json:"at"`
}

// HandleLookupChecksum serves [MethodLookupChecksum].
func (r *Follower) HandleLookupChecksum(_ context.Context, _ string, body []byte) (any, error) {
	var request lookupChecksumRequest
	if err := rpc.Decode(body, &request); err != nil {
		return nil, err
	}
	// The requester wants to know whether its file's checksum matches any state in this node's transaction log.
	// This node has no log of the database, so return an error. Answering "no match" could make the requester
	// move a good file aside.
	if r.Shared.TXLog.Last(request.Database).IsZero() {
		return nil, fmt.Errorf("look up a checksum of %s: this node has not received the database yet", request.Database)
	}
	at, err := r.Shared.TXLog.FindChecksum(request.Database, request.Checksum)
	return lookupChecksumResponse{At: at}, err
}

// checksumLookup returns a function that looks up a checksum in the primary's log.
func (r *Follower) checksumLookup(primary string) func(context.Context, string, walstream.Checksum) (walstream.Position, error) {
	return func(ctx context.Context, db string, sum walstream.Checksum) (walstream.Position, error) {
		var answer lookupChecksumResponse
		err := r.Cluster.Call(ctx, primary, MethodLookupChecksum, lookupChecksumRequest{Database: db, Checksum: sum}, &answer)
		return answer.At, err
	}
}
