package joining

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// The Greet method asks the other members at startup whether another process is already running with this
// node's ID, as happens when a data directory is copied. If so, this process stops participating, with the
// error [member.ErrTwin].
//
// Two processes with one ID could cast conflicting votes. A restarted member therefore must not vote, grant
// leases or gossip until Greet has returned.
//
// Greet waits at most one lease duration. The leader checks for a duplicate again when this node announces
// itself.
func (j *Joining) Greet(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, j.member.Timing().Lease)
	defer cancel()
	own := nodeRequest{Node: j.nodeRecord(), Life: j.member.Life, FeatureLevel: feature.Current}
	var asking sync.WaitGroup
	var yield sync.Once
	// Read replicas can be numerous and are often gone, so do not wait for them if other voters can be asked.
	othersVote := len(j.member.VotingHosts()) > 1
	for _, m := range j.member.Raft.Configuration() {
		if m.ID != j.member.Self() && !m.Voter && (othersVote || j.member.State().Nodes[m.ID].Ephemeral) {
			continue
		}
		asking.Go(func() {
			var err error
			switch {
			case archivevoter.Is(m.ID):
			case m.ID != j.member.Self():
				err = j.member.Call(ctx, m.ID, methodGreet, own, nil)
			case m.Address != j.member.Address():
				err = j.checkNoClone(ctx, state.Node{ID: m.ID, Name: j.member.Name(), Address: m.Address}, own)
			}
			if errors.Is(err, member.ErrTwin) {
				yield.Do(func() { j.member.SetRemoved(j.yieldIdentity(err)) })
			}
		})
	}
	asking.Wait()
}

// handleGreet returns [member.ErrTwin] if it finds another process running with the requesting node's identity.
func (j *Joining) handleGreet(ctx context.Context, r nodeRequest) error {
	known, ok := j.member.State().Nodes[r.Node.ID]
	if !ok {
		// No member has the sender's ID, so the sender is not a duplicate. If it was removed from the cluster,
		// the leader will tell it.
		return nil
	}
	if err := j.checkNoClone(ctx, known, r); err != nil {
		return err
	}
	j.member.RecordFeatureLevel(r.Node.ID, r.FeatureLevel)
	return nil
}

// AwaitGreeted blocks until this node may vote and grant leases. A restarted member must first run
// [Joining.Greet], which looks for another process with the same ID, because the two could cast conflicting
// votes. AwaitGreeted fails if the node is removed or ctx is done first.
func (j *Joining) AwaitGreeted(ctx context.Context) error {
	select {
	case <-j.greeted:
		return nil
	case <-j.member.Removed():
		return j.member.Removal()
	case <-ctx.Done():
		return fmt.Errorf("wait for this node to participate in the cluster: %w", ctx.Err())
	}
}

// checkNoClone checks whether two processes use one member's identity. It pings the member's last known
// address, and returns [member.ErrTwin] if the process there is not the sender of request r. It returns nil if
// the ping fails.
func (j *Joining) checkNoClone(ctx context.Context, known state.Node, r nodeRequest) error {
	ctx, cancel := context.WithTimeout(ctx, j.member.Timing().Lease+time.Second)
	defer cancel()
	var there member.PingAnswer
	if err := j.member.CallAddress(ctx, member.At(known), member.MethodPing, member.Empty{}, &there); err != nil ||
		there.Life == r.Life {
		return nil
	}
	level := slog.LevelError
	if r.Node.Ephemeral { // it returns with a new ID
		level = slog.LevelInfo
	}
	j.config.Logger.Log(ctx, level, "rejected a duplicate of a member; its data directory was copied, "+
		"for example by cloning a virtual machine",
		"node", known.Name, "address", known.Address, "copy", r.Node.Address)
	return fmt.Errorf("%w: node %s at %s; the node started at %s uses a copy of its data directory; "+
		"to add it as a separate node, stop it, empty its data directory, and join",
		member.ErrTwin, known.Name, known.Address, r.Node.Address)
}
