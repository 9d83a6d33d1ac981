package replication

import (
	"context"
	"net"
	"sync/atomic"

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
	sent             atomic.Int64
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
	return s.voters.Serve(ctx, sentCounter{conn, &s.sent})
}

// SentToVoters returns the number of bytes sent to nodes that may vote.
func (s *PullService) SentToVoters() int64 { return s.sent.Load() }

// sentCounter counts the bytes written to a connection.
type sentCounter struct {
	net.Conn
	sent *atomic.Int64
}

func (c sentCounter) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.sent.Add(int64(n))
	return n, err
}
