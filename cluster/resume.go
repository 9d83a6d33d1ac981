package cluster

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/state"
)

// methodResume is answered by every node that supports [state.ResumeDatabase].
const methodResume = "cluster.resume"

// ResumeDatabase records the position from which this primary continues a database that had no start position
// in its promotion. The primary calls it before it logs the first record of its epoch for that database. It
// does nothing if [state.Line.Resumable] rejects the position.
//
// A node of an earlier version would exit on reading the Raft log entry, so nothing is recorded unless every
// member confirms support. Skipping the record is safe. Its only cost is that a replica that misses the whole
// term may needlessly quarantine commits that the cluster has.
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
