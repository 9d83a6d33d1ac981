package cluster

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/state"
)

// methodResume is an RPC method that does nothing. A successful call shows that the node's version supports the
// [state.ResumeDatabase] command.
const methodResume = "cluster.resume"

// ResumeDatabase records in Raft the position at which this primary takes over a database. Normally the
// promotion records that position; this call covers a database that the promotion left out. The primary calls
// it before it first writes to the database's transaction log. It does nothing if the position does not fit the
// cluster's timeline; see [state.Line.Resumable].
//
// A node of an older version would exit on reading this Raft entry, so nothing is recorded unless every member
// understands it. That is safe. At worst, a replica that is offline for this primary's whole term later
// mistakes valid commits for diverged ones and quarantines them.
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
