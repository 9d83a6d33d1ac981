package cluster

import (
	"context"
	"fmt"
)

// TransferPrimary is like [Cluster.Switchover] to the node with the given ID, but also works if this primary is
// the only voter. A two-host cluster often has only one voter, because with two the failure of either host
// would stop writes. TransferPrimary then makes the target a second voter for the switchover. The new primary
// later takes away this node's vote.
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
