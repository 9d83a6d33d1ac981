package replication

import (
	"context"
	"net"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream/pull"
)

// PullService serves other nodes' requests for transactions and pages.
//
// A [pull.Server] sends pages to only a few clients at a time, and a copy over a slow link can take hours. Read
// replicas therefore have their own server, so that they cannot delay the copy or repair of a node that may vote.
type PullService struct {
	state            func() *state.State
	voters, replicas *pull.Server
}

// NewPullService returns a PullService. The callback returns the current cluster state.
func NewPullService(cfg pull.ServerConfig, current func() *state.State) (*PullService, error) {
	voters, err := pull.NewServer(cfg)
	if err != nil {
		return nil, err
	}
	replicas, err := pull.NewServer(cfg)
	return &PullService{state: current, voters: voters, replicas: replicas}, err
}

// Serve is [pull.Server.Serve] for a connection from the node with the given ID.
func (s *PullService) Serve(ctx context.Context, conn net.Conn, from string) error {
	if s.state().Nodes[from].Nonvoter {
		return s.replicas.Serve(ctx, conn)
	}
	return s.voters.Serve(ctx, conn)
}
