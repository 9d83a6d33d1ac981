package joining

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// handleAnnounce runs on the leader when a node reports its address and settings. It records them, after
// checking that the node is still a member and that no other process uses its ID.
//
// It returns the highest epoch allocated so far, and the epoch of the newest primary. The node compares them
// with its own Raft state, to find out whether that state is up to date. It also reports if the
// leader cannot connect to the node.
func (j *Joining) handleAnnounce(ctx context.Context, r nodeRequest) (announceResponse, error) {
	// The handshake normally rejects such a node. A retryable error makes it try its other peers.
	if j.member.Foreign.Differs(r.Cluster) {
		return announceResponse{}, fmt.Errorf("%w: %w", member.ErrUnreachable, j.member.Foreign.Note(r.Cluster, r.Node.Address))
	}
	if err := j.member.Raft.Barrier(ctx); err != nil { // a new leader's state may lag behind
		return announceResponse{}, err
	}
	current := j.member.State()
	known, ok := current.Nodes[r.Node.ID]
	if j.member.Dropped(r.Node.ID) {
		// "lsnode recover" has removed the announcing node, so it must normally discard its Raft state and
		// rejoin. However, the recovery was a mistake if the removed nodes have kept working without this one.
		// In that case return a retryable error, so that the announcing node keeps its state.
		if lived, _ := j.droppedNodesLived(ctx, current); lived {
			return announceResponse{}, fmt.Errorf("announce node %s: %w", r.Node.Name, member.ErrNoPrimary)
		}
		return announceResponse{}, fmt.Errorf("announce node %s: %w", r.Node.Name, member.ErrDropped)
	}
	if !ok {
		return announceResponse{}, fmt.Errorf("announce node %s: %w", r.Node.Name, j.rejectStranger(ctx, r))
	}
	if err := j.checkNoClone(ctx, known, r); err != nil {
		return announceResponse{}, err
	}
	j.member.RecordFeatureLevel(r.Node.ID, r.FeatureLevel)
	wanted := r.Node
	wanted.Joined = known.Joined
	if wanted != known {
		if _, err := j.member.Apply(ctx, state.Command{PutNode: &wanted}); err != nil {
			return announceResponse{}, err
		}
	}
	if err := j.updateRaftAddress(ctx, r.Node); err != nil {
		return announceResponse{}, err
	}
	j.member.Raft.Returned()
	response := announceResponse{Progress: member.Progress{Epoch: current.Epoch, Primary: current.Primary.Epoch}}
	if err := j.checkInbound(ctx, r.Node); errors.Is(err, member.ErrNoInbound) {
		response.NoInbound = err.Error()
	}
	return response, nil
}

// updateRaftAddress updates a member's address in the Raft configuration if it has changed. A second member may
// still be listed at the new address, for example after two hosts swap addresses. Raft requires unique
// addresses, so that second member gets a placeholder until it announces its real address.
func (j *Joining) updateRaftAddress(ctx context.Context, to state.Node) error {
	members := j.member.Raft.Configuration()
	if slices.ContainsFunc(members, func(m consensus.Member) bool { return m.ID == to.ID && m.Address == to.Address }) {
		return nil
	}
	move := func(m consensus.Member, address string) error {
		since, err := j.member.Raft.Settled(ctx)
		if err != nil {
			return err
		}
		// The index does not cover changes before Settled, and a stale entry would undo a demotion or a removal.
		if !slices.Contains(j.member.Raft.Configuration(), m) {
			return fmt.Errorf("update the address of %s: its membership has changed: %w", m.ID, member.ErrNoPrimary)
		}
		if m.Voter { // For an existing voter, AddVoter only updates the address, so the quorum is unchanged.
			return j.member.Raft.AddVoter(ctx, m.ID, address, since)
		}
		return j.member.Raft.AddNonvoter(ctx, m.ID, address, since)
	}
	for _, m := range members {
		if m.ID != to.ID && m.Address == to.Address {
			// Give the other member a placeholder address, because Raft requires unique addresses.
			if err := move(m, m.ID+".invalid:7400"); err != nil {
				return err
			}
		}
	}
	for _, m := range members {
		if m.ID == to.ID {
			if err := move(m, to.Address); err != nil {
				// The first node moves just as the nodes that have joined it become voters.
				if ctx.Err() == nil && !slices.Equal(members, j.member.Raft.Configuration()) {
					return j.updateRaftAddress(ctx, to)
				}
				return err
			}
			j.config.Logger.Info("member address changed", "node", to.Name, "address", to.Address)
		}
	}
	return nil
}
