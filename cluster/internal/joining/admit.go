package joining

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// addressConflictError returns the error for a joining node whose address is already used by the member named
// other. The error suggests removing that member in case it is dead. Set otherIsSelf to omit the suggestion if
// that member is the one handling the join.
func addressConflictError(address, other string, otherIsSelf bool) error {
	gone := ""
	if !otherIsSelf {
		gone = fmt.Sprintf("if that node is permanently lost, run lsnode remove %s and join again; otherwise ", other)
	}
	return fmt.Errorf("%w: address %s is already used by %s; %sstart each node with --advertise HOST:PORT, "+
		"the address at which the other hosts reach it "+
		"(containers on different hosts can have the same address)", member.ErrInvalid, address, other, gone)
}

// admit handles a join request on the primary. It adds the node as a non-voter.
func (j *Joining) admit(ctx context.Context, r nodeRequest) (joinResponse, error) {
	term, err := j.primaries.Current()
	if err != nil {
		return joinResponse{}, fmt.Errorf("admit node %s: %w", r.Node.Name, err)
	}
	if err := j.checkReturn(r); err != nil {
		return joinResponse{}, fmt.Errorf("admit node %s: %w", r.Node.Name, err)
	}
	if err := checkTiming(j.member.State(), j.member.Timing(), r); err != nil {
		return joinResponse{}, fmt.Errorf("admit node %s: %w", r.Node.Name, err)
	}
	if r.FeatureLevel < max(feature.Oldest, j.member.State().FeatureLevel()) {
		return joinResponse{}, fmt.Errorf("admit node %s: %w: it %s; upgrade it, then join", r.Node.Name, member.ErrInvalid, feature.TooOld)
	}
	// The joining node has seen a higher epoch than this primary's, so it would reject this primary. GoBeyond
	// forces a new election in an even higher epoch.
	if r.Promised > term.Epoch() {
		return joinResponse{}, fmt.Errorf("admit node %s: %w", r.Node.Name, term.GoBeyond(ctx, r.Promised))
	}
	if known, ok := j.member.State().Nodes[r.Node.ID]; ok && known.Address != r.Node.Address {
		if err := j.checkNoClone(ctx, known, r); err != nil {
			return joinResponse{}, fmt.Errorf("admit node %s: %w", r.Node.Name, err)
		}
	}
	if err := j.makeRoom(ctx, term, r.Node); err != nil {
		return joinResponse{}, fmt.Errorf("admit node %s: %w", r.Node.Name, err)
	}
	j.member.RecordFeatureLevel(r.Node.ID, r.FeatureLevel)
	_, known := j.member.State().Nodes[r.Node.ID]
	if _, err := j.member.Apply(ctx, state.Command{PutNode: &r.Node}); err != nil {
		return joinResponse{}, fmt.Errorf("admit node %s: %w", r.Node.Name, err)
	}
	err = term.Voters().Change(ctx, func(ctx context.Context, since uint64) error {
		if slices.ContainsFunc(j.member.Raft.Configuration(),
			func(m consensus.Member) bool { return m.ID == r.Node.ID && m.Voter }) {
			return nil // a repeated request from a node that already votes
		}
		return j.member.Raft.AddNonvoter(ctx, r.Node.ID, r.Node.Address, since)
	})
	if err != nil {
		if !known && !member.Retryable(err) { // roll back, so that a rejected node is not listed as a member
			_, undo := j.member.Apply(context.WithoutCancel(ctx),
				state.Command{RemoveNode: &state.RemoveNode{ID: r.Node.ID, MayReturn: true}})
			err = errors.Join(err, undo)
		}
		return joinResponse{}, fmt.Errorf("admit node %s: %w", r.Node.Name, err)
	}
	if err := durable.Remove(j.alonePath()); err != nil {
		j.config.Logger.Warn("cannot record that this node is no longer alone", "error", err)
	}
	j.config.Logger.Info("node has joined", "node", r.Node.Name, "id", r.Node.ID, "address", r.Node.Address)
	return joinResponse{ClusterID: j.member.ID()}, nil
}

// makeRoom removes the members that a joining node replaces: an unresponsive member with its name, and an
// unresponsive read replica with its address. An address never displaces a member that votes or may come to
// vote, because addresses are reused by accident.
//
// It removes no member if the node cannot join anyway, because of another conflict or because this primary
// cannot connect to it.
func (j *Joining) makeRoom(ctx context.Context, term Primary, n state.Node) error {
	var replaced []state.Node
	for _, old := range j.member.State().Members() {
		switch {
		case old.ID == n.ID, old.Name != n.Name && old.Address != n.Address:
			continue
		case old.Name == n.Name:
			// An ephemeral replica joins without an operator, so it must not displace a host that is merely down.
			if n.Ephemeral && !old.Nonvoter {
				return fmt.Errorf("%w by node %s, which is not a read replica", member.ErrNameTaken, old.ID)
			}
			if j.member.Answers(ctx, old.ID) {
				return fmt.Errorf("%w by node %s, which is alive", member.ErrNameTaken, old.ID)
			}
		case !old.Nonvoter || j.member.IsVoter(old.ID) || j.member.Answers(ctx, old.ID):
			return addressConflictError(n.Address, old.Name, old.ID == j.member.Self())
		}
		replaced = append(replaced, old)
	}
	if err := j.checkInbound(ctx, n); err != nil {
		return err
	}
	for _, old := range replaced {
		j.config.Logger.Warn("a new node has the name or address of a node that is not alive; removing the old node",
			"name", old.Name, "address", old.Address, "removed", old.ID, "node", n.ID)
		if err := term.Voters().Dismiss(ctx, old.ID); err != nil {
			return fmt.Errorf("remove its predecessor: %w", err)
		}
	}
	return nil
}

// admitWitness handles the join request of a witness, a voter without databases. It runs on the primary. It
// rejects the request in these cases:
//   - The archive is configured to cast the third vote, which is the job that the witness would do.
//   - The cluster already has a witness with a different name and ID.
func (j *Joining) admitWitness(ctx context.Context, r nodeRequest) (joinResponse, error) {
	if _, err := j.primaries.Current(); err != nil {
		return joinResponse{}, fmt.Errorf("admit witness %s: %w", r.Node.Name, err)
	}
	if j.member.State().ArchiveVoter().Wanted {
		return joinResponse{},
			fmt.Errorf("admit witness %s: %w: the archive is the third voter and, unlike a witness, "+
				"also substitutes for a replica; "+
				"to use a witness instead, start a node with --archive-votes=false first", r.Node.Name, member.ErrInvalid)
	}
	for _, n := range j.member.State().Members() {
		if n.Witness && n.ID != r.Node.ID && n.Name != r.Node.Name {
			return joinResponse{},
				fmt.Errorf("admit witness %s: %w: %s is already a witness, "+
					"and with two witnesses the nodes that store databases "+
					"would not be a majority; if that witness is permanently lost, run lsnode remove %s and join again",
					r.Node.Name,
					member.ErrInvalid, n.Name, n.Name)
		}
	}
	return j.admit(ctx, r)
}
