package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
)

// Lead blocks until this node is the leader. It returns a context that is canceled when this node loses that
// leadership or Raft is closed. If the node gains and loses the leadership between two calls, Lead does not
// report it.
func (c *Consensus) Lead(ctx context.Context) (context.Context, error) {
	for {
		current, changed := c.leadership.get()
		if current != nil && current.Err() == nil {
			return current, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-c.closed:
			return nil, ErrClosed
		}
	}
}

// Leading is like [Consensus.Lead] but does not block. It returns nil if this node is not the leader.
func (c *Consensus) Leading() context.Context {
	current, _ := c.leadership.get()
	return current
}

// Leader returns the ID of the leader known to this node, or "".
func (c *Consensus) Leader() string {
	_, id := c.raft.LeaderWithID()
	return string(id)
}

// IsLeader reports whether this node believes that it is the leader.
func (c *Consensus) IsLeader() bool { return c.Leading() != nil }

// Changed returns a channel that is closed at the next change of [Consensus.Leader] or
// [Consensus.IsLeader]. Call it before reading them, so that no change is missed.
func (c *Consensus) Changed() <-chan struct{} {
	_, changed := c.leadership.get()
	return changed
}

// VerifyLeader confirms with a quorum that this node is still the leader.
func (c *Consensus) VerifyLeader(ctx context.Context) error {
	if err := c.await(ctx, func() error { return c.outcome(c.raft.VerifyLeader()) }); err != nil {
		return fmt.Errorf("verify leadership: %w", err)
	}
	return nil
}

// TransferTo transfers leadership to the given voter or, if nodeID is empty, to any responsive voter that is
// not a witness. It waits up to one election timeout for the target to catch up, and another for its
// election. Meanwhile changes fail with [ErrNotLeader].
//
// It returns nil once this node is no longer the leader. Usually the target was then elected, and
// [Consensus.Leader] reports it shortly afterwards. After an error this node may still be the leader.
// [ErrTarget] means that no node was told to campaign.
func (c *Consensus) TransferTo(ctx context.Context, nodeID string) error {
	c.transferMu.Lock()
	defer c.transferMu.Unlock()
	leading, _ := c.leadership.get()
	target, err := c.pickTarget(ctx, nodeID)
	if leading == nil {
		err = ErrNotLeader
	}
	if err == nil {
		// Make sure that this node is still the leader. If it has been replaced without noticing, the transfer
		// would unseat its successor.
		err = c.VerifyLeader(ctx)
	}
	if err == nil {
		err = c.await(ctx, func() error { return c.handOver(ctx, leading, target) })
	}
	if err != nil {
		return fmt.Errorf("transfer leadership to %q: %w", nodeID, err)
	}
	return nil
}

// handOver blocks proposals, waits until target has the entire log, and tells it to campaign. It replaces
// hashicorp/raft's own leadership transfer, which has a flaw: after two attempts to transfer to a hung node,
// the leader rejects all changes, even if it is re-elected.
func (c *Consensus) handOver(ctx, leading context.Context, target Member) error {
	// Wait for running proposals and block new ones, so that the Raft log stops growing while the next leader
	// catches up.
	c.proposalMu.Lock()
	defer c.proposalMu.Unlock()
	timeout := c.raft.ReloadableConfig().ElectionTimeout
	replicating, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := c.awaitReplicated(replicating, target); err != nil {
		return err
	}
	if err := c.timeoutNow(raft.ServerID(target.ID)); err != nil {
		return err
	}
	again := time.NewTicker(min(timeout/4, time.Second))
	defer again.Stop()
	for expired := time.After(timeout); ; {
		select {
		case <-leading.Done():
			return nil
		case <-expired:
			return errors.New("the target node was not elected")
		case <-ctx.Done():
			return ctx.Err()
		// Tell the intended new leader again to campaign. A delayed heartbeat from this node may have turned it
		// back into a follower.
		case <-again.C:
			if c.VerifyLeader(ctx) == nil {
				// Ignore the error. The request is repeated on the next tick, until the timeout.
				_ = c.timeoutNow(raft.ServerID(target.ID))
			}
		}
	}
}

// awaitReplicated blocks until the target confirms that it has this node's last log entry, and therefore all
// earlier ones. The confirmation comes from the target's Raft main loop, so it also shows that this loop is
// not hung.
func (c *Consensus) awaitReplicated(ctx context.Context, target Member) error {
	term := c.raft.CurrentTerm()
	index, lastTerm, err := c.lastEntry()
	if err != nil {
		return err
	}
	if !c.archive.leads(term) {
		return ErrNotLeader
	}
	header, address, err := c.header(raft.ServerID(target.ID))
	if err != nil {
		return err
	}
	request := &raft.AppendEntriesRequest{RPCHeader: header, Term: term, PrevLogEntry: index, PrevLogTerm: lastTerm}
	for {
		var resp raft.AppendEntriesResponse
		err := c.await(ctx, func() error {
			return c.transport.NetworkTransport.AppendEntries(raft.ServerID(target.ID), address, request, &resp)
		})
		switch {
		case err == nil && resp.Success:
			return nil
		case err == nil && resp.Term > term:
			return ErrNotLeader
		}
		select {
		case <-time.After(time.Millisecond): // the target may not have the last entry yet; ask again
		case <-ctx.Done():
			return fmt.Errorf("%w: it did not catch up with the Raft log in time", ErrTarget)
		}
	}
}

// pickTarget returns the voter to transfer leadership to. It picks only a voter that has responded recently. A
// transfer to an unresponsive voter would fail, and would block all Raft proposals until it timed out. A newly
// elected leader has no responses yet, so pickTarget waits up to one heartbeat timeout.
func (c *Consensus) pickTarget(ctx context.Context, nodeID string) (Member, error) {
	if !c.IsLeader() {
		return Member{}, ErrNotLeader
	}
	timeout := time.After(c.timing().Heartbeat)
	for {
		beat := c.transport.anyResponse.Next()
		possible := c.eligibleTargets(nodeID)
		for _, m := range possible {
			if c.transport.respondedWithin(raft.ServerID(m.ID), c.timing().Heartbeat) {
				return m, nil
			}
		}
		if len(possible) == 0 {
			return Member{}, fmt.Errorf("%w: it is not another voter", ErrTarget)
		}
		select {
		case <-beat:
		case <-timeout:
			return Member{}, fmt.Errorf("%w: it does not respond", ErrTarget)
		case <-ctx.Done():
			return Member{}, ctx.Err()
		}
	}
}

// eligibleTargets returns the other voting hosts to which leadership may be transferred. A nonempty nodeID
// restricts the result to that host. Witnesses, which store no databases, are included only if named.
func (c *Consensus) eligibleTargets(nodeID string) []Member {
	return slices.DeleteFunc(c.Configuration(), func(m Member) bool {
		return !m.Voter || archivevoter.Is(m.ID) || m.ID == c.config.Mux.NodeID() || nodeID != "" && m.ID != nodeID ||
			nodeID == "" && c.config.Witness(m.ID)
	})
}
