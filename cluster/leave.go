package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// Remove removes the member with the given name or ID, and returns once the change is committed. It returns
// ErrIsPrimary for the current primary, and ErrNotCaughtUp if the removal could lose acknowledged commits.
//
// An election can be stuck waiting for a dead former primary that might have the newest commits. Removing that
// node unblocks the election.
func (c *Cluster) Remove(ctx context.Context, node string) error {
	n, ok := c.State().Find(node)
	if !ok {
		return fmt.Errorf("remove node %s: %w", node, member.ErrUnknownNode)
	}
	err := c.requestRemoval(ctx, n.ID)
	// A new primary completes a removal that a switchover has interrupted, so the retry finds no such member.
	if _, remains := c.State().Nodes[n.ID]; err == nil || errors.Is(err, member.ErrUnknownNode) && !remains {
		return nil
	}
	return fmt.Errorf("remove node %s: %w", node, err)
}

// Leave removes this node from the cluster, after a switchover if it is the primary. Run then returns
// ErrRemoved. A sole voter can leave only if another member can replace it; otherwise the error wraps
// ErrSoleVoter. On an ephemeral replica, Leave is [Cluster.Depart].
func (c *Cluster) Leave(ctx context.Context) error {
	return c.LeaveIf(ctx, func() error { return nil })
}

// LeaveIf is like [Cluster.Leave], but calls check after any switchover. If check fails, the node stays a member, and
// LeaveIf returns that error. If the node is elected meanwhile, LeaveIf repeats the switchover and the check.
func (c *Cluster) LeaveIf(ctx context.Context, check func() error) error {
	p := backoff.Backoff{Max: time.Second}
	for {
		err := c.tryLeave(ctx, check)
		if !errors.Is(err, member.ErrIsPrimary) {
			return err
		}
		if p.Wait(ctx); ctx.Err() != nil {
			return fmt.Errorf("%w (%w)", err, ctx.Err())
		}
	}
}

// tryLeave is one attempt of [Cluster.LeaveIf]. It returns [member.ErrIsPrimary] if this node is the Raft leader when it
// requests its removal.
func (c *Cluster) tryLeave(ctx context.Context, check func() error) error {
	departs := c.config.Ephemeral && !c.IsVoter(c.Self())
	if c.SoleVoter() {
		done, err := c.addSuccessorVoter(ctx)
		if err != nil {
			return fmt.Errorf("leave the cluster: %w", err)
		}
		defer done()
	}
	if !departs && c.State().Primary.Node == c.Self() {
		if err := c.StepDown(ctx); err != nil && !errors.Is(err, member.ErrNoPrimary) {
			return fmt.Errorf("leave the cluster: %w", err)
		}
	}
	if err := check(); err != nil {
		return err
	}
	if departs {
		return c.Depart(ctx)
	}
	if err := c.requestRemoval(ctx, c.Self()); err != nil && !errors.Is(err, member.ErrUnknownNode) {
		return fmt.Errorf("leave the cluster: %w", err)
	}
	c.SetRemoved(member.ErrRemoved)
	return nil
}

// requestRemoval asks the leader to remove a member, and retries across changes of the leader.
//
// A node that Raft has dropped does not learn of the next leader, so it may never get a response about its own removal.
// The request therefore also succeeds when the cluster reports that removal in another way.
func (c *Cluster) requestRemoval(ctx context.Context, id string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	removedSelf := func() bool { return id == c.Self() && errors.Is(c.Removal(), member.ErrRemoved) }
	go func() {
		select {
		case <-c.Removed():
			if removedSelf() {
				cancel()
			}
		case <-ctx.Done():
		}
	}()
	_, err := member.Lead(ctx, c.Member, methodRemove, member.IDRequest{ID: id}, c.removeMember)
	if removedSelf() {
		return nil
	}
	return err
}

// addSuccessorVoter makes another member a voter, so that this node, the only voter, can leave.
//
// The primary normally demotes the second of exactly two voters, because losing either one would stop writes.
// addSuccessorVoter suspends that demotion. Call the returned function to enable it again.
func (c *Cluster) addSuccessorVoter(ctx context.Context) (done func(), err error) {
	t, err := c.currentTerm()
	if err != nil {
		return nil, err
	}
	done = t.voters.Leave()
	errs := []error{member.ErrSoleVoter}
	for _, group := range t.successors(ctx) {
		err := t.voters.AwaitCaughtUp(ctx, func() error { return t.addAnyVoter(ctx, group) })
		if err == nil {
			return done, nil
		}
		errs = append(errs, err)
	}
	done()
	return nil, errors.Join(errs...)
}

// addAnyVoter gives a vote to the first member of a nonempty group that can have it.
func (t *primary) addAnyVoter(ctx context.Context, group []consensus.Member) error {
	var errs []error
	for _, m := range group {
		err := t.voters.AddVoter(ctx, m)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// successors returns the other members that may become voter and primary, best first, in groups that are worth one
// wait each. A member that responds is a group of its own. The others are probably dead, and share the last group.
func (t *primary) successors(ctx context.Context) (groups [][]consensus.Member) {
	nodes := t.c.State().Nodes
	var heirs, absent []consensus.Member
	var ids []string
	for _, m := range t.c.Raft.Configuration() {
		if n := nodes[m.ID]; m.ID != t.c.Self() && !n.Nonvoter && !n.NoPromote {
			heirs, ids = append(heirs, m), append(ids, m.ID)
		}
	}
	search := t.newSearch(false)
	search.survey(ctx, ids)
	slices.SortStableFunc(heirs, func(a, b consensus.Member) int { return search.compare(b.ID, a.ID) })
	for _, m := range heirs {
		if t.keeper.Fresh(m.ID) && !search.silent[m.ID] {
			groups = append(groups, []consensus.Member{m})
		} else {
			absent = append(absent, m)
		}
	}
	if len(absent) > 0 {
		groups = append(groups, absent)
	}
	return groups
}

// removeMember handles a removal request on the Raft leader. It fails unless this node is also the primary.
func (c *Cluster) removeMember(ctx context.Context, r member.IDRequest) (member.Empty, error) {
	n, ok := c.State().Nodes[r.ID]
	if !ok {
		return member.Empty{}, fmt.Errorf("remove node %s: %w", r.ID, member.ErrUnknownNode)
	}
	if r.ID == c.Self() {
		return member.Empty{}, fmt.Errorf("remove node %s: %w", n.Name, member.ErrIsPrimary)
	}
	term, err := c.currentTerm()
	if err != nil {
		// Only a primary can remove a member, and this node is not primary yet. Its promotion may be waiting
		// for a response from the member to be removed. End that wait, so that this node can become primary and
		// the caller can retry.
		c.stopAwaiting(r.ID)
		return member.Empty{}, err
	}
	if err := term.voters.Remove(ctx, r.ID); err != nil {
		return member.Empty{}, err
	}
	c.logger.Info("node was removed", "node", n.Name, "id", n.ID)
	// Notifying the removed node is best effort. A node that misses the notice learns of its removal when it
	// next announces itself to the leader.
	notifyCtx, cancel := context.WithTimeout(ctx, c.Timing().Lease)
	defer cancel()
	if err := c.CallAddress(notifyCtx, member.At(n), methodRemoved, member.IDRequest{ID: r.ID}, nil); err != nil {
		c.logger.Debug("notify a node that it was removed", "node", n.Name, "error", err)
	}
	return member.Empty{}, nil
}
