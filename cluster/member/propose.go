package member

import (
	"context"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/cluster/internal/retry"
	"github.com/lsnode/lsnode/cluster/state"
)

// methodPropose is called of the leader, and passed on by others.
const methodPropose = "cluster.propose"

// MethodAbsent is called by the primary of the other host: whether it can speak for the
// archive. Who knows the method knows voters without a host.
const MethodAbsent = "cluster.absent"

// Apply proposes a command to Raft; only the leader can. It returns the epoch
// counter after it.
func (m *Member) Apply(ctx context.Context, command state.Command) (uint64, error) {
	data, err := command.Encode()
	if err != nil {
		return 0, err
	}
	result, err := m.Raft.Apply(ctx, data)
	if err != nil {
		return 0, err
	}
	a, ok := result.(Result)
	if !ok {
		return 0, fmt.Errorf("apply command: the state machine answered %T", result)
	}
	return a.epoch, a.Err
}

// Ask proposes a command wherever the leader is, and returns when this node's own
// state has it as well.
func (m *Member) Ask(ctx context.Context, command state.Command) error {
	command.Version = state.CommandVersion
	_, err := Lead(ctx, m, methodPropose, command, m.propose)
	if err != nil || command.AddDatabase == nil || command.AddDatabase.Epoch == 0 && command.AddDatabase.File != "" {
		return err
	}
	name := command.AddDatabase.Name
	if err := m.Await(ctx, func(s *state.State) bool { return slices.Contains(s.Databases, name) }); err != nil {
		return fmt.Errorf("wait for database %s to be known here: %w", name, err)
	}
	return nil
}

// propose is apply for what other nodes may ask for: nothing that makes a primary
// or changes who is a member.
func (m *Member) propose(ctx context.Context, command state.Command) (proposeResponse, error) {
	if command.AddDatabase == nil && command.RemoveDatabase == nil && command.Archive == nil &&
		command.RaiseEpoch == nil && command.ResumeDatabase == nil &&
		command.Opened == nil && command.Quarantined == nil && command.SetPause == nil && command.SetArchiveVote == nil &&
		command.BeginRotation == nil && command.ConfirmRotation == nil && command.LeaveBehind == nil &&
		command.CancelRotation == nil &&
		command.BeginTask == nil && command.EndTask == nil && command.Sent == nil {
		return proposeResponse{},
			fmt.Errorf("propose command to %s: %w: not one that a node may propose, or one that the lsnode there, which leads, is too old for: upgrade it first",
				m.config.Name, ErrInvalid)
	}
	if command.Version > state.CommandVersion {
		return proposeResponse{},
			fmt.Errorf("propose command to %s: %w: it is of version %d, and the lsnode there, which leads, knows %d: upgrade it first",
				m.config.Name, ErrInvalid, command.Version, state.CommandVersion)
	}
	if command.SetArchiveVote != nil {
		if done, err := m.mayWishArchiveVote(ctx, command.SetArchiveVote.Wanted); done || err != nil {
			return proposeResponse{Epoch: m.State().Epoch}, err
		}
	}
	epoch, err := m.Apply(ctx, command)
	return proposeResponse{Epoch: epoch}, err
}

// AtLeader does something at the leader: here if this node is, otherwise it passes
// the request on. A request that comes from a member who takes this node for the
// leader is not passed on again, so that none goes round in circles.
func AtLeader[In, Out any](ctx context.Context, m *Member, from, name string, in In,
	do func(context.Context, In) (Out, error)) (Out, error) {
	var out Out
	if m.Raft.IsLeader() {
		return do(ctx, in)
	}
	leader := m.Raft.Leader()
	if leader == "" || leader == m.Self() {
		return out, ErrNoPrimary
	}
	// Members send to the leader themselves; only who is not one yet, or does not
	// know the leader, needs this node's help.
	if leader == from {
		return out, errNotLeader
	}
	err := m.Call(ctx, leader, name, in, &out)
	return out, err
}

// AnswerAtLeader has this node answer a method by [AtLeader].
func AnswerAtLeader[In, Out any](m *Member, name string, do func(context.Context, In) (Out, error)) {
	m.Server.Handle(name, Method(func(ctx context.Context, from string, in In) (Out, error) {
		return AtLeader(ctx, m, from, name, in, do)
	}))
}

// Lead asks the leader to do something, wherever that is, again and again until
// it is done, refused, or ctx ends. It must be something that may be done twice.
func Lead[In, Out any](ctx context.Context, m *Member, name string, in In,
	do func(context.Context, In) (Out, error)) (Out, error) {
	var p retry.Pause
	for {
		changed := m.Raft.Changed()
		out, err := Attempt(ctx, m, name, in, do)
		if err == nil || !Retryable(err) {
			return out, err
		}
		p.Wait(ctx, changed)
		if ctx.Err() != nil {
			return out, fmt.Errorf("%w (%w)", err, ctx.Err())
		}
	}
}

// Attempt is one try of Lead, bounded so that a leader that is gone does not use
// up the caller's time.
func Attempt[In, Out any](ctx context.Context, m *Member, name string, in In,
	do func(context.Context, In) (Out, error)) (Out, error) {
	ctx, cancel := context.WithTimeout(ctx, m.Patience())
	defer cancel()
	return AtLeader(ctx, m, "", name, in, do)
}

// mayWishArchiveVote refuses, at the leader, where a witness has the third vote, or a member
// runs a program that would stop at what it does not know. The members themselves are asked:
// an older leader keeps nothing of what they have told it. done says that it is as wanted.
func (m *Member) mayWishArchiveVote(ctx context.Context, wanted bool) (done bool, err error) {
	if err := m.Raft.Barrier(ctx); err != nil { // a new leader's state may lag behind
		return false, err
	}
	s := m.State()
	if s.ArchiveVoter().Wanted == wanted {
		return true, nil
	}
	members := s.Members()
	if i := slices.IndexFunc(members, func(n state.Node) bool { return n.Witness }); wanted && i >= 0 {
		return false,
			fmt.Errorf("have the archive vote: %w: witness %s has the third vote: take it out with lsnode remove %s first",
				ErrInvalid, members[i].Name, members[i].Name)
	}
	if s.ArchiveVote != nil {
		return false, nil // they know it already
	}
	if err := m.EachKnows(ctx, MethodAbsent); err != nil {
		return false, fmt.Errorf("have the archive vote: %w", err)
	}
	return false, nil
}

type proposeResponse struct {
	Epoch uint64 `json:"epoch"`
}
