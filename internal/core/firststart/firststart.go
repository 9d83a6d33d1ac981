// Package firststart passes information between "lsnode setup" and a node that has no cluster yet. Such a node serves
// no HTTP API, so the two use files in the data directory. The files affect only what is reported, never what the
// node does.
package firststart

import (
	"context"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/node/config"
)

// NewTokenMarker returns the file with which setup marks a token that it has generated. The text is the token's public
// key ID, so the marker does not apply to a corrected token.
func NewTokenMarker(dataDir, token string) (path, text string) {
	if parsed, err := secure.ParseToken(token); err == nil {
		text = parsed.KeyID()
	}
	return filepath.Join(dataDir, "new-token"), text
}

// TokenReused reports whether the configured token may be that of an existing or lost cluster.
func TokenReused(c *config.Config) bool {
	path, want := NewTokenMarker(c.DataDir, c.Token)
	text, _ := os.ReadFile(path) // an unreadable marker counts as none
	return c.Token != "" && string(text) != want
}

const (
	// methodFailed is the RPC with which the node that was chosen to bootstrap the cluster reports its failure.
	methodFailed   = "node.bootstrapFailed"
	failureFile    = "bootstrap-failure.json"
	failureVersion = 1
)

// Failure is another node's last failure to bootstrap the cluster that this node is waiting for.
type Failure struct {
	Version int    `json:"version"`
	Node    string `json:"node"`
	Error   string `json:"error"`
	Count   int    `json:"count"` // number of failures that this node has received
}

// ReportFailure sends the cause of a failed bootstrap to the peers, which would otherwise see only network errors.
func ReportFailure(ctx context.Context, c *config.Config, cause error) {
	replication.VisitPeers[member.Empty](ctx, c.Token, c.Peers, methodFailed, Failure{Node: c.Name, Error: cause.Error()})
}

// RecordFailures logs and stores the failures that other nodes report, until stop is called.
func RecordFailures(server *rpc.Server, c *config.Config) (stop func()) {
	path := filepath.Join(c.DataDir, failureFile)
	server.Handle(methodFailed, member.Method(func(_ context.Context, _ string, f Failure) (member.Empty, error) {
		c.Logger.Warn("another node has failed to bootstrap the cluster; waiting for its restart", "peer", f.Node, "error", f.Error)
		f.Version, f.Count = failureVersion, LastFailure(c.DataDir).Count+1
		return member.Empty{}, durable.WriteJSON(path, f, 0o600)
	}))
	return func() {
		server.Handle(methodFailed, nil)
		_ = os.Remove(path) // a leftover is harmless, because setup acts only on a growing count
	}
}

// LastFailure returns the failure that the node in dataDir has stored, or the zero value.
func LastFailure(dataDir string) (f Failure) {
	_ = durable.ReadJSON(filepath.Join(dataDir, failureFile), failureVersion, &f) // the node's log has the failure too
	return f
}
