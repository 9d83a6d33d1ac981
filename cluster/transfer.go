package cluster

import (
	"context"
	"fmt"
)

// TransferPrimary is like [Cluster.Switchover] to the node with the given ID, but also works if this primary is
// the only voter, as is common with two hosts. In that case it first makes the target a voter.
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
	for _, m := range c.successors(ctx) {
		if m.ID != id {
			continue
		}
		if err := t.voters.AwaitCaughtUp(ctx, func() error { return t.voters.AddVoter(ctx, m) }); err != nil {
			return fmt.Errorf("switch over to %s: %w", c.NameOf(id), err)
		}
	}
	return c.Switchover(ctx, id)
}
