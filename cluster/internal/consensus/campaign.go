package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// LastIndex returns the index of the last entry in this node's log, committed or
// not.
func (c *Consensus) LastIndex() uint64 { return c.raft.LastIndex() }

// Campaign makes this node, which must be a voter, start an election immediately. Use it when the leader is
// known to be gone. Other voters take part even if they still follow the old leader.
//
// Campaign does not wait for the outcome; watch [Consensus.Changed]. On the leader it does nothing and returns
// true.
//
// If this node is already a candidate, Campaign proceeds only if a voter that follows the old leader has rejected
// its pre-vote. Otherwise it does nothing and returns false. Try Campaign on another voter then.
func (c *Consensus) Campaign(ctx context.Context) (began bool, err error) {
	if c.IsLeader() {
		return true, nil
	}
	if c.raft.State() == raft.Candidate && !c.rejected.holds(c.raft.CurrentTerm()+1) {
		return false, nil
	}
	err = c.await(ctx, func() error { return c.timeoutNow(raft.ServerID(c.config.Mux.NodeID())) })
	if err != nil {
		return false, fmt.Errorf("campaign: %w", err)
	}
	// This must follow timeoutNow, which marks the vote requests so that the old leader's followers accept them.
	c.rejected.overruled.Notify()
	return true, nil
}

// timeoutNow tells a voter to start an election immediately, as in a leadership transfer.
func (c *Consensus) timeoutNow(id raft.ServerID) error {
	header, address, err := c.header(id)
	if err != nil {
		return err
	}
	return c.transport.TimeoutNow(id, address, &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
}

// header returns the header for an RPC from this node, and the address of the target node.
func (c *Consensus) header(to raft.ServerID) (raft.RPCHeader, raft.ServerAddress, error) {
	self := raft.ServerID(c.config.Mux.NodeID())
	own, err := c.addresses.ServerAddr(self)
	if err != nil {
		return raft.RPCHeader{}, "", err
	}
	address, err := c.addresses.ServerAddr(to)
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self),
		Addr: c.transport.EncodePeer(self, own)}, address, err
}

// Unhurried(true) raises Raft's election timeout to at least archiveElectionTimeout, and Unhurried(false)
// restores it. A two-host cluster needs the longer timeout when it emulates a third voter in an object store.
// Requests to the store are slow, and Raft ignores late votes.
func (c *Consensus) Unhurried(on bool) error {
	c.timers.mu.Lock()
	defer c.timers.mu.Unlock()
	c.timers.unhurried = on
	return c.reloadLocked()
}

// archiveElectionTimeout is the minimum election timeout in a cluster that uses the archive as its third Raft
// voter. Getting that vote takes slow requests to an object store, and Raft ignores a vote that arrives after
// the timeout.
const archiveElectionTimeout = 1500 * time.Millisecond

// StandAlone makes a sole voter start an election immediately instead of waiting for the heartbeat timeout.
// On any other node it does nothing.
func (c *Consensus) StandAlone() error {
	if !slices.Equal(c.Voters(), []string{c.config.Mux.NodeID()}) {
		return nil
	}
	c.timers.mu.Lock()
	defer c.timers.mu.Unlock()
	// Raft checks for a leader immediately when its heartbeat timeout is shortened, and starts an election if
	// there is none. Trigger that check by raising the timeout and lowering it again.
	now := c.raft.ReloadableConfig()
	longer := now
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	if err := errors.Join(c.raft.ReloadConfig(longer), c.raft.ReloadConfig(now)); err != nil {
		return fmt.Errorf("start election: %w", err)
	}
	return nil
}
