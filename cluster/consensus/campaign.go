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

// Campaign makes this node, a voter, stand for election at once, although the
// leader may have been heard of just now: for when that leader is known to be
// gone. It does what a leader does who hands over to this node, but in the
// leader's place. It returns when Raft has begun; whether it wins,
// [Consensus.Changed] tells. While this node leads it does nothing. One that
// stands already, in the ordinary way, can't begin anew: began is false then, and
// those that still know the leader won't vote for it, but they can campaign.
func (c *Consensus) Campaign(ctx context.Context) (began bool, err error) {
	if c.IsLeader() {
		return true, nil
	}
	if c.raft.State() == raft.Candidate {
		return false, nil
	}
	err = c.await(ctx, func() error { return c.timeoutNow(raft.ServerID(c.config.Mux.NodeID())) })
	if err != nil {
		return false, fmt.Errorf("campaign: %w", err)
	}
	return true, nil
}

// timeoutNow has a voter stand for election at once, as a leader does who hands over.
func (c *Consensus) timeoutNow(id raft.ServerID) error {
	header, address, err := c.header(id)
	if err != nil {
		return err
	}
	return c.transport.TimeoutNow(id, address, &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
}

// header returns what begins a request of this node's to a node, and where that is.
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

// Unhurried gives an election the time that the vote of the archive takes, which is a read
// and a write there: one that comes later is lost. Otherwise it is as configured.
func (c *Consensus) Unhurried(on bool) error {
	c.timers.mu.Lock()
	defer c.timers.mu.Unlock()
	c.timers.unhurried = on
	return c.reloadLocked()
}

// archiveVote is how long an election lasts at least where the archive votes.
const archiveVote = 1500 * time.Millisecond

// StandAlone has the only voter lead at once: there is nobody to hear of before, for
// which Raft waits otherwise. Any other node is left as it is.
func (c *Consensus) StandAlone() error {
	if !slices.Equal(c.Voters(), []string{c.config.Mux.NodeID()}) {
		return nil
	}
	c.timers.mu.Lock()
	defer c.timers.mu.Unlock()
	// Raft looks at once whether there is a leader when the timeout becomes shorter.
	now := c.raft.ReloadableConfig()
	longer := now
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	if err := errors.Join(c.raft.ReloadConfig(longer), c.raft.ReloadConfig(now)); err != nil {
		return fmt.Errorf("stand for election: %w", err)
	}
	return nil
}
