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

// Origin is what a new cluster goes on from. The zero value stands for nothing:
// a cluster that never was before.
type Origin struct {
	ID        string            // the cluster's; default: a new random one
	Epoch     uint64            // the highest that is known of; the new cluster's are far above it
	Databases []string          // registered from the beginning: this node's log has them
	Files     map[string]string // how their files are called, as far as that is known
}

// Bootstrap makes a new cluster of this node alone, durable on return. After a crash in the
// middle it goes on where it was, with the same origin.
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
	// The barrier executes what an earlier attempt has left in the log.
	if err := j.member.Raft.Barrier(ctx); err != nil {
		return err
	}
	id := cmp.Or(from.ID, j.member.State().ClusterID, identity.NewID())
	if _, err := j.member.Apply(ctx, state.Command{Init: &state.Init{ClusterID: id}}); err != nil {
		return err
	}
	if err := j.goOnFrom(ctx, from); err != nil {
		return err
	}
	self := j.record()
	self.Joined = time.Now().UTC()
	if _, err := j.member.Apply(ctx, state.Command{PutNode: &self}); err != nil {
		return err
	}
	return j.belong(ctx, id)
}

// goOnFrom commits what the cluster goes on from, before anybody can stand for
// primary.
func (j *Joining) goOnFrom(ctx context.Context, from Origin) error {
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

// belong makes this data dir the cluster's, durable on return, and joins the
// gossip.
func (j *Joining) belong(ctx context.Context, id string) error {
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
