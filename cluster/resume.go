package cluster

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/state"
)

// methodResume is an RPC method that does nothing. A successful call shows that the node's version supports the
// [state.ResumeDatabase] command.
const methodResume = "cluster.resume"

// An election normally records in Raft the position at which the new primary takes over each database.
// ResumeDatabase adds that position for a database that was left out, for example because it was unregistered
// then. Call it before first writing to the database's transaction log. It does nothing unless
// [state.Line.Resumable] accepts the position.
//
// Older versions exit on reading this Raft entry, so it is skipped unless every member supports it. Without the
// entry, the database's earlier commits look as if a failover had discarded them. At worst, a replica that is
// offline for this primary's whole term then moves those commits to quarantine needlessly.
func (c *Cluster) ResumeDatabase(ctx context.Context, name string, epoch uint64, from state.Position) error {
	if !c.State().Line().Resumable(name, epoch, from) {
		return nil
	}
	if err := c.EachKnows(ctx, methodResume); err != nil {
		c.logger.Info("not recording where a database continues; a replica that misses this term may quarantine "+
			"commits that the cluster has", "database", name, "reason", err)
		return ctx.Err()
	}
	resume := &state.ResumeDatabase{Name: name, Epoch: epoch, From: from}
	if err := c.Propose(ctx, state.Command{ResumeDatabase: resume}); err != nil {
		return fmt.Errorf("record where database %s continues: %w", name, err)
	}
	return nil
}
