package reconfig

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// The Adjust method adds or removes the archive as the tie-breaking voter of a two-host cluster. The primary
// calls it periodically. The members slice is the Raft configuration, and the ready slice lists the non-voters
// that can become voters.
//
// A true result means that Adjust has decided the set of voters for this round. The caller must then not add or
// remove voters until the next call.
func (t *ArchiveSession) Adjust(ctx context.Context, members, ready []consensus.Member) (done bool, err error) {
	vote, id := t.member.State().ArchiveVoter(), t.member.ArchiveVoter()
	hosts := slices.DeleteFunc(member.VotersBut(members, ""), archivevoter.Is)
	wanted := vote.Wanted && t.vote.currentDestination() != ""
	if id != "" {
		allReachable := !slices.ContainsFunc(hosts, func(h string) bool { return !t.keeper.Fresh(h) })
		switch {
		case len(hosts) == 2 && wanted && !t.vote.lost(id) && !t.otherHostLostRecord(ctx, hosts, allReachable):
			return len(ready) == 0, nil
		case len(hosts) == 1 || len(hosts) == 3 || allReachable:
			// A quorum needs two of three hosts with or without the archive, so an unreachable one is no reason to wait.
			return true, t.removeArchiveVoter(ctx, id)
		}
		// The archive acts as a tie-breaking Raft voter, but is no longer wanted or usable in that role.
		// Postpone its removal while a host is unreachable, because the cluster may need the archive's vote for
		// a quorum.
		return true, nil
	}
	// The archive gets a voter ID before it is added to Raft as a tie-breaker. A failed membership change can
	// leave that ID behind in the replicated state. Delete the ID if no tie-breaker is wanted or needed, or if
	// this node cannot use the voter's record in the archive.
	unneeded := len(hosts)+len(ready) != 2
	if vote.ID != "" && (!wanted || unneeded || t.vote.lost(vote.ID)) {
		return true, t.deleteArchiveVoter(ctx, vote.ID)
	}
	if !wanted || unneeded || t.voters.Leaving() ||
		slices.ContainsFunc(hosts, func(h string) bool { return !t.keeper.Fresh(h) }) {
		return false, nil
	}
	if err := t.vote.config.Archive.Ready(); err != nil {
		t.vote.setObstacle(err)
		return len(hosts) == 1, nil
	}
	if time.Since(t.lastAddFailure) < archiveRetryInterval {
		return len(hosts) == 1, nil
	}
	if err = t.addArchiveVoter(ctx, hosts, ready); err != nil {
		t.lastAddFailure = time.Now()
	}
	t.vote.setObstacle(err)
	return err == nil, nil
}

// A two-host cluster emulates a third voter, whose state both hosts access in the archive. archiveRetryInterval
// is the delay after a failed attempt to add that voter. It is also the minimum time between checks that the
// follower can still access that state.
const archiveRetryInterval = 5 * time.Second

// addArchiveVoter gives a two-host cluster a third voter. The hosts run that voter's logic themselves, and
// store its state in the archive.
//
// To prove that both hosts use the same archive, the other host makes a test write and this host reads it back.
//
// If the other host is still a non-voter, it becomes a voter just before the archive does. It was not added
// earlier because a cluster with exactly two voters tolerates no failure.
func (t *ArchiveSession) addArchiveVoter(ctx context.Context, hosts []string, ready []consensus.Member) error {
	ctx, cancel := context.WithTimeout(ctx, t.member.Patience())
	defer cancel()
	vote := t.member.State().ArchiveVoter()
	if vote.ID == "" {
		vote.ID, vote.Key = archivevoter.NewID(), archivevoter.NewKey()
		if _, err := t.member.Apply(ctx, state.Command{MakeVoter: &state.MakeVoter{ID: vote.ID, Key: vote.Key}}); err != nil {
			return err
		}
	}
	if err := t.vote.learn(ctx, vote.ID); err != nil {
		return err
	}
	v := t.vote.get(vote.ID)
	log, err := t.member.Raft.Disk(t.term)(archivevoter.Raft{})
	if err == nil {
		err = v.Create(ctx, log)
	}
	if err != nil {
		return err
	}
	for _, other := range t.otherHosts(hosts, ready) {
		var answer otherHostResponse
		err := t.member.Call(ctx, other, member.MethodAbsent, otherHostRequest{ID: vote.ID, Sign: true}, &answer)
		if err == nil {
			err = v.Signed(ctx, answer.Mark)
		}
		if err != nil {
			return fmt.Errorf("node %s: %w; all hosts need the same --archive", t.member.NameOf(other), err)
		}
	}
	for _, m := range ready {
		if err := t.voters.AddVoter(ctx, m); err != nil {
			return err
		}
	}
	// The next membership change adds a third Raft voter, which is emulated in the archive. Both hosts must
	// learn of this voter, so that either can use it if the other fails. Block Raft's requests to the new voter
	// for now, so that the change commits only when both hosts have it.
	t.vote.muted.Store(true)
	t.vote.Speak()
	err = t.voters.Change(ctx, func(ctx context.Context, since uint64) error {
		voters := member.VotersBut(t.member.Raft.Configuration(), "")
		defer t.voters.Expect(voters)()
		// Wait until both hosts have every acknowledged commit. The new third voter starts out empty, so a
		// lagging host could use its vote to become primary and lose data.
		if err := t.voters.AwaitCaughtUp(ctx, func() error { return t.voters.MajorityOf(voters) }); err != nil {
			return err
		}
		return t.member.Raft.AddVoter(ctx, vote.ID, vote.ID+".invalid:7400", since)
	})
	t.vote.muted.Store(false)
	t.vote.Speak()
	if err != nil {
		return err
	}
	t.logger.Info("the archive is now a voter; the cluster tolerates the failure of either host", "voter", vote.ID)
	return nil
}

// otherHosts returns the IDs from both arguments, except this node's ID. The hosts slice lists the machines
// that vote now, which excludes the archive voter. The ready slice lists the nodes that are about to become
// voters.
func (t *ArchiveSession) otherHosts(hosts []string, ready []consensus.Member) (ids []string) {
	ids = slices.DeleteFunc(slices.Clone(hosts), func(id string) bool { return id == t.member.Self() })
	for _, m := range ready {
		ids = append(ids, m.ID)
	}
	return ids
}

// removeArchiveVoter ends the archive's role as a voter. It removes the archive voter from the Raft
// configuration and from the replicated state. It then tries to delete the voter's record from the archive.
func (t *ArchiveSession) removeArchiveVoter(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, t.member.Patience())
	defer cancel()
	if err := t.revokeArchiveVote(ctx, id); err != nil {
		return err
	}
	return t.deleteArchiveVoter(ctx, id)
}

// demoteReplica demotes a voter that is configured as a read replica.
//
// The follower of a two-host cluster would leave the primary dependent on the archive's vote, although the store may be
// down. If that follower responds and has caught up, the archive therefore loses its vote first.
func (t *ArchiveSession) demoteReplica(ctx context.Context, replica string) error {
	const reason = "it is configured as a read replica"
	id, hosts := t.member.ArchiveVoter(), t.member.VotingHosts()
	if id == "" || len(hosts) != 2 || !t.keeper.Fresh(replica) {
		return t.voters.demote(ctx, replica, reason)
	}
	ctx, cancel := context.WithTimeout(ctx, t.member.Patience())
	defer cancel()
	release := t.voters.Expect(hosts)
	err := t.voters.AwaitCaughtUp(ctx, func() error { return t.revokeArchiveVote(ctx, id) })
	release()
	switch {
	case errors.Is(err, member.ErrNotCaughtUp):
		return t.voters.demote(ctx, replica, reason)
	case err != nil:
		return err
	}
	// The cluster tolerates no failure until the demotion, so that step must not wait for the store.
	return errors.Join(t.voters.demote(ctx, replica, reason), t.deleteArchiveVoter(ctx, id))
}

// revokeArchiveVote removes the archive voter from the Raft configuration, without a request to the store.
func (t *ArchiveSession) revokeArchiveVote(ctx context.Context, id string) error {
	err := t.voters.Change(ctx, func(ctx context.Context, since uint64) error {
		if err := t.voters.MajorityOf(member.VotersBut(t.member.Raft.Configuration(), id)); err != nil {
			return err
		}
		return t.member.Raft.Remove(ctx, id, since)
	})
	if err != nil {
		return fmt.Errorf("remove the archive voter: %w", err)
	}
	t.logger.Info("the archive is no longer a voter", "voter", id)
	return nil
}

// deleteArchiveVoter cleans up after the archive has stopped being a Raft voter. It removes the archive voter
// from the replicated state. It then tries to delete the voter's record and stored commits from the archive.
func (t *ArchiveSession) deleteArchiveVoter(ctx context.Context, id string) error {
	if _, err := t.member.Apply(ctx, state.Command{MakeVoter: &state.MakeVoter{}}); err != nil {
		return fmt.Errorf("remove the archive voter from the cluster state: %w", err)
	}
	if t.vote.currentDestination() != "" {
		if err := t.vote.config.Archive.Drop(ctx, id); err != nil {
			t.logger.Info("cannot delete a former voter's record from the archive", "voter", id, "error", err)
		}
	}
	return nil
}

// otherHostLostRecord asks the follower whether it can no longer use the archive voter's record. That record
// holds the state of a two-host cluster's third voter, whose vote the follower needs to replace a failed
// primary.
//
// The method asks at most once per archiveRetryInterval, and only while all hosts are reachable. Without a
// response, it returns false.
func (t *ArchiveSession) otherHostLostRecord(ctx context.Context, hosts []string, allReachable bool) bool {
	if !allReachable || time.Since(t.lastHostCheck) < archiveRetryInterval {
		return false
	}
	t.lastHostCheck = time.Now()
	for _, other := range t.otherHosts(hosts, nil) {
		var answer otherHostResponse
		ctx, cancel := context.WithTimeout(ctx, t.member.Timing().Lease)
		err := t.member.Call(ctx, other, member.MethodAbsent, otherHostRequest{ID: t.member.ArchiveVoter()}, &answer)
		cancel()
		if err == nil && answer.Lost {
			return true
		}
	}
	return false
}
