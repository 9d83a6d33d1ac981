package cluster

import (
	"context"
	"fmt"
)

// TransferPrimary is like [Cluster.Switchover] to the node with the given ID, but also works on a primary that
// is the only voter. That is common in a cluster of two hosts. TransferPrimary then first makes the target a
// voter. The new primary later demotes this node, so that there is one voter again.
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
