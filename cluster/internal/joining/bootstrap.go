package joining

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/bootstrapvote"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// Origin describes an earlier cluster that [Joining.Bootstrap] re-creates, for example from its archive. With
// the zero value, Bootstrap creates an entirely new cluster.
type Origin struct {
	// ID is the cluster ID. If it is empty, Bootstrap chooses a random one.
	ID string
	// The Epoch field is the highest known epoch of the cluster that is being re-created. If it is nonzero, the
	// new cluster uses only higher epochs, so that none is reused.
	Epoch uint64
	// Databases names the databases to register in the new cluster. This node must already have their data.
	Databases []string
	// Files maps a database name to the name of its file, for the databases whose file name is known.
	Files map[string]string
	// Unregistered names the databases that the new cluster does not replicate until they are registered again.
	Unregistered []string
	// Skipped names those of Unregistered that a recovery has left out, although no operator has unregistered them.
	Skipped []string
	// Deleted is the original cluster's State.Deleted.
	Deleted map[string]state.Position
	// Tasks tells which run-once tasks the databases contain.
	Tasks state.TaskHistory
}

// Bootstrap creates a new cluster with this node as its only member. The cluster's state is on disk when
// Bootstrap succeeds. After a crash, calling Bootstrap again with the same argument completes the work.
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
	// The barrier applies any entries that an interrupted call to Bootstrap left in the Raft log.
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
	if len(j.config.Peers) == 0 {
		if err := durable.Replace(j.alonePath(), nil); err != nil {
			return err
		}
	}
	return j.finishJoin(ctx, id)
}

// commitOrigin initializes the Raft state of a cluster that is being re-created, for example from an archive.
// It raises the epoch above the original cluster's, and registers the names of the databases and their files.
// It runs before any node can try to become primary.
func (j *Joining) commitOrigin(ctx context.Context, from Origin) error {
	if from.Epoch > 0 {
		if _, err := j.member.Apply(ctx,
			state.Command{RaiseEpoch: &state.RaiseEpoch{Floor: state.Beyond(from.Epoch, j.member.Self())}}); err != nil {
			return err
		}
	}
	var commands []state.Command
	for name, end := range from.Deleted {
		commands = append(commands, state.Command{DeleteDatabase: &state.DeleteDatabase{Name: name, End: end}})
	}
	for _, name := range from.Unregistered {
		commands = append(commands, state.Command{AddDatabase: &state.AddDatabase{Name: name}},
			state.Command{RemoveDatabase: &state.RemoveDatabase{Name: name, Skipped: slices.Contains(from.Skipped, name)}})
	}
	if len(from.Tasks.Tasks) > 0 {
		commands = append(commands, state.Command{RestoreTasks: &from.Tasks})
	}
	for _, c := range commands {
		if _, err := j.member.Apply(ctx, c); err != nil {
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

// finishJoin completes a join or bootstrap. It durably records the cluster ID, deletes the files that were
// needed only until then, and starts gossip.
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
	if err := bootstrapvote.End(j.config.DataDir); err != nil {
		return err
	}
	return j.member.OpenGossip(ctx)
}
