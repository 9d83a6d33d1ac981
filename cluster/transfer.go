package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// TransferPrimary is like [Cluster.Switchover] to the node with the given ID, but also works if this primary is
// the only voter of more than two hosts. In that case it first makes the target a voter.
//
// That leaves two voters, and the failure of either would stop the cluster. Unless a third voter is available,
// the new primary therefore later makes the old primary a non-voter.
func (c *Cluster) TransferPrimary(ctx context.Context, id string) error {
	if !c.SoleVoter() {
		return c.Switchover(ctx, id)
	}
	t, err := c.currentTerm()
	if err != nil {
		return fmt.Errorf("switch over to %s: %w", c.NameOf(id), err)
	}
	defer t.voters.Leave()()
	for _, m := range slices.Concat(t.successors(ctx)...) {
		if m.ID != id {
			continue
		}
		if err := t.voters.AwaitCaughtUp(ctx, func() error { return t.voters.AddVoter(ctx, m) }); err != nil {
			return fmt.Errorf("switch over to %s: %w", c.NameOf(id), err)
		}
	}
	return c.Switchover(ctx, id)
}

// secondHost returns the other member of a cluster in which exactly two may vote, if that member may be primary.
func (c *Cluster) secondHost() (_ consensus.Member, ok bool) {
	nodes := c.State().Nodes
	others := slices.DeleteFunc(slices.Clone(c.Raft.Configuration()), func(m consensus.Member) bool {
		return m.ID == c.Self() || nodes[m.ID].Nonvoter
	})
	if len(others) != 1 {
		return consensus.Member{}, false
	}
	n, known := nodes[others[0].ID]
	return others[0], known && !n.Witness && !n.NoPromote
}

// shareVote makes the second of two hosts a voter, as the first step of moving the sole vote:
//
//	{old}  ──shareVote──▶  {old, new}  ──switchover──▶  {old, new}  ──the new primary demotes──▶  {new}
//
// Each step is an ordinary Raft change, so a crash never yields two primaries or loses an acknowledged commit. But
// while both hosts vote, the failure of either stops writes until it returns. shareVote therefore first rejects a host
// that the switchover would reject. If the switchover fails later, this primary demotes the host again.
//
// The caller must have suspended that demotion with [reconfig.Voters.Leave].
func (t *primary) shareVote(ctx context.Context, heir consensus.Member) error {
	hosts := []string{t.c.Self(), heir.ID}
	return t.voters.AwaitCaughtUp(ctx, func() error {
		search := t.newSearch(false)
		search.survey(ctx, hosts)
		if search.silent[heir.ID] {
			return fmt.Errorf("node %s: %w", t.c.NameOf(heir.ID), member.ErrUnreachable)
		}
		search.declined[heir.ID] = t.keeper.Fresh(heir.ID) && t.c.prepareSuccessor(ctx, heir.ID, true).Declines
		// AddVoter lets a host catch up that lags slightly under load.
		if err := search.check(heir.ID, hosts); err != nil && !errors.Is(err, member.ErrNotCaughtUp) {
			return err
		}
		return t.voters.AddVoter(ctx, heir)
	})
}

// awaitVoteMoved waits while exactly two members vote, because the new primary then still needs the old one.
func (c *Cluster) awaitVoteMoved(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Patience())
	defer cancel()
	for len(c.Voters()) == 2 {
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("switch over: %s is primary, but both hosts still vote; keep both running until lsnode status "+
				"shows one voter: %w", c.NameOf(c.State().Primary.Node), ctx.Err())
		}
	}
	return nil
}
