package cluster

import (
	"context"
	"fmt"
)

// TransferPrimary is [Cluster.Switchover] at the primary that also works when this node is the only voter, as it is in
// a cluster of two hosts. The target becomes a voter for the switchover, and demotes this node afterwards.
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
