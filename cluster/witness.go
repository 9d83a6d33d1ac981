package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/member"
)

// Witness reports whether this node is a witness, a voter that stores no databases. This is decided when the
// node joins, and later configuration does not change it.
func (c *Cluster) Witness() bool { return c.config.Witness }

// IsWitness reports whether a data directory belongs to a witness.
func IsWitness(dataDir string) (bool, error) { return identity.IsWitness(dataDir) }

// resolveWitness determines from the configuration and the stored identity whether this node is a witness, a
// voter without databases. A member with databases cannot become one, because its replicas may be needed to
// preserve acknowledged commits.
func (c *Cluster) resolveWitness() error {
	belonged := !c.Fresh() || c.rejoinPeers != nil
	if c.config.Witness && belonged && !c.identity.Witness() {
		return fmt.Errorf("start as a witness: %w: data directory %s belongs to a member that stores databases; "+
			"run lsnode leave, then join as a witness with an empty data directory", member.ErrInvalid, c.config.DataDir)
	}
	c.config.Witness = c.config.Witness || c.identity.Witness()
	return nil
}

// leadAsWitness runs while a witness, a voter without databases, is the Raft leader. That can happen when no
// other node's Raft log is recent enough. leadAsWitness transfers leadership to the best other voter, which can
// then become primary. It retries until a transfer succeeds or ctx is done.
func (c *Cluster) leadAsWitness(ctx context.Context) error {
	tick := time.NewTicker(c.config.Timing.Raft)
	defer tick.Stop()
	for {
		for _, heir := range c.succession.Fittest(ctx) {
			c.logger.Info("witness is transferring leadership to another node", "node", c.NameOf(heir))
			err := c.transfer(ctx, heir)
			if err == nil {
				return c.awaitLeadershipLoss(ctx)
			}
			if ctx.Err() == nil {
				c.logger.Warn("cannot transfer leadership from the witness", "node", c.NameOf(heir), "error", err)
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done(): // leadership was lost, or the node is stopping
			return nil
		}
	}
}
