package joining

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/founding"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/state"
)

// Origin describes the earlier cluster that a new cluster continues. The zero value creates an entirely new
// cluster.
type Origin struct {
	ID        string            // cluster ID; random by default
	Epoch     uint64            // highest known epoch; the new cluster's epochs start far above it
	Databases []string          // databases to register, which this node's log already has
	Files     map[string]string // file names by database, where known
}

// Bootstrap creates a new cluster with this node as its only member. It is durable on return. After a
// crash, calling it again with the same origin completes the bootstrap.
func (j *Joining) Bootstrap(ctx context.Context, from Origin) error {
	if !j.member.Raft.HasState() {
		if err := j.member.Raft.Bootstrap(ctx); err != nil {
			return err
		}
	}
	if err := j.member.Raft.StandAlone(); err != nil {
		return err
	}
	if _, err := j.member.Raft.Lead(ctx); err != nil {
		return fmt.Errorf("wait for leadership: %w", err)
	}
	// The barrier applies any entries that an earlier attempt left in the Raft log.
	if err := j.member.Raft.Barrier(ctx); err != nil {
		return err
	}
	id := cmp.Or(from.ID, j.member.State().ClusterID, identity.NewID())
	if _, err := j.member.Apply(ctx, state.Command{Init: &state.Init{ClusterID: id}}); err != nil {
		return err
	}
	if err := j.commitOrigin(ctx, from); err != nil {
		return err
	}
	self := j.nodeRecord()
	self.Joined = time.Now().UTC()
	if _, err := j.member.Apply(ctx, state.Command{PutNode: &self}); err != nil {
		return err
	}
	return j.finishJoin(ctx, id)
}

// commitOrigin commits the origin's epoch, databases and file names, before any node can become a
// candidate.
func (j *Joining) commitOrigin(ctx context.Context, from Origin) error {
	if from.Epoch > 0 {
		if _, err := j.member.Apply(ctx,
			state.Command{RaiseEpoch: &state.RaiseEpoch{Floor: state.Beyond(from.Epoch, j.member.Self())}}); err != nil {
			return err
		}
	}
	for _, name := range from.Databases {
		if _, err := j.member.Apply(ctx, state.Command{AddDatabase: &state.AddDatabase{Name: name}}); err != nil {
			return err
		}
	}
	for name, file := range from.Files {
		if _, err := j.member.Apply(ctx, state.Command{AddDatabase: &state.AddDatabase{Name: name, File: file}}); err != nil {
			return err
		}
	}
	return nil
}

// finishJoin durably records the cluster ID in the data directory, removes the rejoin and vote files, and
// starts gossip.
func (j *Joining) finishJoin(ctx context.Context, id string) error {
	if err := j.config.Identity.SetWitness(j.config.Node.Witness); err != nil {
		return err
	}
	if err := j.config.Identity.SetCluster(id); err != nil {
		return err
	}
	j.member.Belong(id)
	if err := endRejoin(j.config.DataDir); err != nil {
		return err
	}
	if err := founding.End(j.config.DataDir); err != nil {
		return err
	}
	return j.member.OpenGossip(ctx)
}
