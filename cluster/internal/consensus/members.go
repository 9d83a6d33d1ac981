package consensus

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"
)

// Member is one node in Raft's configuration.
type Member struct {
	ID      string
	Address string // the node's "host:port" as recorded in the configuration
	Voter   bool
}

// Configuration returns the newest configuration in this node's log, committed
// or not.
func (c *Consensus) Configuration() []Member {
	r := c.ready.Load()
	if r == nil { // Raft has not started yet.
		return nil
	}
	future := r.GetConfiguration()
	if future.Error() != nil { // not expected to happen
		return nil
	}
	return membersOf(future.Configuration())
}

// voterCache holds the voter IDs of one configuration.
type voterCache struct {
	// servers is the Raft configuration from which the voters field was computed. Raft allocates a new slice
	// for each configuration, so a change shows in the pointer to the first element.
	servers []raft.Server
	voters  []string
}

// Voters returns the IDs of the voters in the newest configuration, committed or not. The caller must not
// modify the result. The result is cached because every check of the primary's lease calls Voters.
func (c *Consensus) Voters() []string {
	r := c.ready.Load()
	if r == nil { // Raft has not started yet.
		return nil
	}
	servers := r.GetConfiguration().Configuration().Servers
	known := c.voterCache.Load()
	if known != nil && len(servers) > 0 && len(servers) == len(known.servers) && &servers[0] == &known.servers[0] {
		return known.voters
	}
	now := &voterCache{servers: servers}
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			now.voters = append(now.voters, string(s.ID))
		}
	}
	c.voterCache.Store(now)
	return now.voters
}

func membersOf(c raft.Configuration) []Member {
	members := make([]Member, 0, len(c.Servers))
	for _, s := range c.Servers {
		members = append(members, Member{ID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return members
}

// configuredAddress returns a node's address in the configuration, or "".
func (c *Consensus) configuredAddress(id raft.ServerID) string {
	m, _ := c.member(id)
	return m.Address
}

// member looks up a node in the newest configuration.
func (c *Consensus) member(id raft.ServerID) (m Member, ok bool) {
	for _, m := range c.Configuration() {
		if m.ID == string(id) {
			return m, true
		}
	}
	return Member{}, false
}

// The Settled method waits until all earlier log entries are applied, and returns the log index of the current
// Raft membership. It must be called on the leader.
//
// An earlier membership change may have timed out and still take effect later. To detect that, pass the index
// to AddVoter, AddNonvoter, Demote or Remove. Those calls fail if the membership no longer has that index.
//
// The index is 0 if this node has applied no membership entry since it started or last restored a snapshot.
// Passing 0 disables the check.
func (c *Consensus) Settled(ctx context.Context) (uint64, error) {
	if err := c.Barrier(ctx); err != nil {
		return 0, err
	}
	return c.fsm.configIndex.Load(), nil
}

// AddNonvoter adds a node that receives the log but does not vote, or updates its address. An existing voter
// remains a voter. AddNonvoter must be called on the leader and returns once the change is committed. If the
// since argument is not 0, it must match the log index of the newest configuration; see [Consensus.Settled].
func (c *Consensus) AddNonvoter(ctx context.Context, nodeID, address string, since uint64) error {
	return c.changeMembership(ctx, "add non-voter", nodeID, func() raft.Future {
		return c.raft.AddNonvoter(raft.ServerID(nodeID), raft.ServerAddress(address), since, timeLeft(ctx))
	})
}

// AddVoter adds a node as a voter, promotes a non-voter, or updates a voter's address. It must be called on the
// leader and returns once the change is committed.
//
// To make the call fail if the membership has changed meanwhile, pass the index from [Consensus.Settled]. Zero
// skips that check.
func (c *Consensus) AddVoter(ctx context.Context, nodeID, address string, since uint64) error {
	return c.changeMembership(ctx, "add voter", nodeID, func() raft.Future {
		return c.raft.AddVoter(raft.ServerID(nodeID), raft.ServerAddress(address), since, timeLeft(ctx))
	})
}

// Demote turns a voter into a non-voter. It must be called on the leader and returns once the change is
// committed.
//
// To make the call fail if the membership has changed meanwhile, pass the index from [Consensus.Settled]. Zero
// skips that check.
func (c *Consensus) Demote(ctx context.Context, nodeID string, since uint64) error {
	return c.revokeVote(ctx, "demote", nodeID, func() raft.Future {
		return c.raft.DemoteVoter(raft.ServerID(nodeID), since, timeLeft(ctx))
	})
}

// Remove removes a node from the Raft configuration. It must be called on the leader and returns once the
// change is committed. The removed node may never learn of its removal. A leader that removes itself steps
// down.
//
// To make Remove fail if the configuration has changed concurrently, pass the index returned by
// [Consensus.Settled] as the last argument. Pass 0 to skip that check.
func (c *Consensus) Remove(ctx context.Context, nodeID string, since uint64) error {
	err := c.revokeVote(ctx, "remove", nodeID, func() raft.Future {
		return c.raft.RemoveServer(raft.ServerID(nodeID), since, timeLeft(ctx))
	})
	// Unblock replication requests that are waiting for the removed node to respond.
	c.transport.wake(raft.ServerID(nodeID))
	return err
}

func (c *Consensus) changeMembership(ctx context.Context, what, nodeID string, begin func() raft.Future) error {
	if err := c.propose(ctx, begin); err != nil {
		return fmt.Errorf("%s %s: %w", what, nodeID, err)
	}
	return nil
}
