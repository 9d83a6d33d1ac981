package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/internal/joining"
	"github.com/lsnode/lsnode/cluster/member"
)

// The ElectBootstrapper method decides which of several identically configured nodes bootstraps a new cluster. It returns
// true if this node should call [Cluster.Bootstrap], and false if it should call [Cluster.Join]. It retries
// until the decision is made or ctx is done.
//
// The nodes discover each other through the peer addresses. They must all have the same token and expect the
// same number of nodes.
func (c *Cluster) ElectBootstrapper(ctx context.Context, peers []string, expect int) (begin bool, err error) {
	if !c.Fresh() {
		return false, fmt.Errorf("bootstrap cluster: %w: %s", member.ErrNotFresh, c.ID())
	}
	if err := c.bootstrapVote.Begin(expect); err != nil {
		return false, fmt.Errorf("bootstrap cluster: %w", err)
	}
	if err := c.start(ctx, false); err != nil {
		return false, fmt.Errorf("bootstrap cluster: %w", err)
	}
	if c.Raft.HasState() && c.SoleVoter() {
		return true, nil // this node started bootstrapping before a crash
	}
	return c.bootstrapVote.Run(ctx, peers)
}

// ValidatePeer checks the syntax of a peer's address or name, without resolving it.
func ValidatePeer(peer string) error { return discover.Validate(peer) }

// Bootstrap creates a new cluster with this node as its only member, and generates a cluster token if there is
// none. Everything is durable on return. After a crash, calling it again with the same [Origin] completes the
// bootstrap.
func (c *Cluster) Bootstrap(ctx context.Context, from Origin) error {
	if !c.Fresh() {
		return fmt.Errorf("bootstrap cluster: %w: %s", member.ErrNotFresh, c.ID())
	}
	if c.config.Witness {
		return fmt.Errorf("bootstrap cluster: %w: a witness stores no databases; bootstrap on a host that does, "+
			"then join this node to it",
			member.ErrInvalid)
	}
	if err := c.start(ctx, true); err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}
	if err := c.joining.Bootstrap(ctx, from); err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}
	return nil
}

// Join adds this node to the cluster of the given peers, through any peer that responds. The peers have the
// formats of package discover. Join retries until ctx is done or the node is rejected. On success the
// membership is durable. The node joins as a non-voter, and the primary may make it a voter once it has caught
// up. Join can be repeated after a crash.
func (c *Cluster) Join(ctx context.Context, peers []string) error {
	if !c.Fresh() {
		return fmt.Errorf("join cluster: %w: %s", member.ErrNotFresh, c.ID())
	}
	if len(peers) == 0 {
		return fmt.Errorf("join cluster: %w: no peers specified", member.ErrInvalid)
	}
	if err := c.start(ctx, false); err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}
	if c.Raft.HasState() && c.SoleVoter() {
		return fmt.Errorf("join cluster: %w: the data directory contains an unfinished bootstrap; finish it, or empty %s",
			member.ErrNotFresh, c.config.DataDir)
	}
	return c.joining.Join(ctx, peers)
}

// RejoinPeers returns the peers to join through if this node must rejoin because "lsnode recover" on another
// node dropped it from the cluster. Otherwise it returns nil.
func (c *Cluster) RejoinPeers() []string { return c.rejoinPeers }

// LivedThrough reports whether this node knows that its cluster has been working ever since the given time.
// Gaps of up to a minute without a primary are tolerated.
func (c *Cluster) LivedThrough(at time.Time) bool { return c.joining.LivedThrough(at) }

// Origin describes the earlier cluster that a new cluster continues. The zero value creates an entirely new
// cluster.
type Origin = joining.Origin

// Refused reports whether other nodes reject this node's cluster token. That happens if this node missed a
// token rotation and still has the old token.
func (c *Cluster) Refused() bool { return c.joining.Refused() }

// NoInbound reports whether the leader cannot connect to this node, although this node can reach the leader.
func (c *Cluster) NoInbound() bool { return c.joining.NoInbound() }
