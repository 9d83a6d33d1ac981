package cluster

import (
	"context"
	"time"
)

// leadWithoutSuccessor runs on a Raft leader that declines to be primary and has found no voter to hand over to.
// Further elections could not produce a primary, so it keeps the leadership. It returns when this node no longer
// declines, when it has transferred the leadership to a willing voter, or when ctx is done.
func (c *Cluster) leadWithoutSuccessor(ctx context.Context, epoch uint64) error {
	c.setRole(RoleFenced, epoch, "no reachable voter may be primary")
	c.logger.Warn("there is no primary, because every reachable voter runs with --no-promote, is a witness, " +
		"or cannot write to its disk; start a host that may be primary, or restart a voter without --no-promote")
	tick := time.NewTicker(min(c.Timing().Renewal, 250*time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if !c.abstains() {
			return nil
		}
		for _, heir := range c.succession.Fittest(ctx) {
			if !c.succession.Willing(ctx, heir) {
				break // voters that decline are sorted last
			}
			if err := c.transfer(ctx, heir); err == nil {
				return c.awaitLeadershipLoss(ctx)
			} else if ctx.Err() == nil {
				c.logger.Info("keep leading", "reason", err)
			}
		}
	}
}
