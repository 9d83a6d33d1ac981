package cluster

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/state"
)

// methodResume is an RPC method that does nothing. A successful call shows that the node's version supports the
// [state.ResumeDatabase] command.
const methodResume = "cluster.resume"

// ResumeDatabase stores in the replicated state the position from which this primary continues a database. It
// is needed if no start position was stored for the database when this node became primary. The primary calls
// it before it writes to the database's transaction log in this epoch. It does nothing if
// [state.Line.Resumable] rejects the position.
//
// A node of an earlier version would exit on reading the Raft log entry, so nothing is stored unless every
// member confirms support. Omitting the entry is safe. At worst, a replica that misses the whole term
// needlessly quarantines commits that the cluster has.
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
