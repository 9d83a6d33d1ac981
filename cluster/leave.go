package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/cluster/consensus"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promote"
)

// Remove takes a member out, by name or ID, at the primary, committed on return.
// The primary itself can't be removed (ErrIsPrimary). ErrNotCaughtUp is wrapped
// if the remaining voters could lose what was acknowledged. A candidate that waits for
// that member, which was primary last, goes on without it.
func (c *Cluster) Remove(ctx context.Context, node string) error {
	n, ok := c.State().Find(node)
	if !ok {
		return fmt.Errorf("remove node %s: %w", node, member.ErrUnknownNode)
	}
	if _, err := member.Lead(ctx, c.Member, methodRemove, member.IDRequest{ID: n.ID}, c.expel); err != nil {
		return fmt.Errorf("remove node %s: %w", node, err)
	}
	return nil
}

// Leave takes this node out of the cluster, after a switchover if it is primary;
// Run then returns ErrRemoved. The cluster's only voter can leave if another member
// can take its place (else ErrSoleVoter).
func (c *Cluster) Leave(ctx context.Context) error {
	if c.SoleVoter() {
		stay, err := c.addHeir(ctx)
		if err != nil {
			return fmt.Errorf("leave cluster: %w", err)
		}
		defer stay() // it has left, or could not
	}
	if c.State().Primary.Node == c.Self() {
		if err := c.StepDown(ctx); err != nil && !errors.Is(err, member.ErrNoPrimary) {
			return fmt.Errorf("leave cluster: %w", err)
		}
	}
	if _, err := member.Lead(ctx, c.Member, methodRemove, member.IDRequest{ID: c.Self()}, c.expel); err != nil &&
		!errors.Is(err, member.ErrUnknownNode) {
		return fmt.Errorf("leave cluster: %w", err)
	}
	c.SetRemoved(member.ErrRemoved)
	return nil
}

// addHeir makes another member a voter beside this one, the only one, until stay is called.
func (c *Cluster) addHeir(ctx context.Context) (stay func(), err error) {
	t, err := c.currentTerm()
	if err != nil {
		return nil, err
	}
	stay = t.voters.Leave()
	errs := []error{member.ErrSoleVoter}
	for _, m := range c.heirs(ctx) {
		err := t.voters.AwaitCaughtUp(ctx, func() error { return t.voters.AddVoter(ctx, m) })
		if err == nil {
			return stay, nil
		}
		errs = append(errs, err)
	}
	stay()
	return nil, errors.Join(errs...)
}

// heirs returns the other members that may become voter and primary, the best first.
func (c *Cluster) heirs(ctx context.Context) (heirs []consensus.Member) {
	nodes := c.State().Nodes
	var ids []string
	for _, m := range c.Raft.Configuration() {
		if n := nodes[m.ID]; m.ID != c.Self() && !n.Nonvoter && !n.NoPromote {
			heirs, ids = append(heirs, m), append(ids, m.ID)
		}
	}
	fitness := c.succession.Survey(ctx, ids)
	merit := func(m consensus.Member) promote.Merit {
		return promote.Merit{Full: fitness[m.ID].Full, Priority: nodes[m.ID].Priority}
	}
	slices.SortStableFunc(heirs, func(a, b consensus.Member) int { return merit(b).Compare(merit(a)) })
	return heirs
}

// expel removes a member, at the primary.
func (c *Cluster) expel(ctx context.Context, r member.IDRequest) (member.Empty, error) {
	n, ok := c.State().Nodes[r.ID]
	if !ok {
		return member.Empty{}, fmt.Errorf("remove node %s: %w", r.ID, member.ErrUnknownNode)
	}
	if r.ID == c.Self() {
		return member.Empty{}, fmt.Errorf("remove node %s: %w", n.Name, member.ErrIsPrimary)
	}
	term, err := c.currentTerm()
	if err != nil {
		c.forgo(r.ID) // it is asked again, until a primary can do it
		return member.Empty{}, err
	}
	if err := term.voters.Remove(ctx, r.ID); err != nil {
		return member.Empty{}, err
	}
	c.logger.Info("node was removed", "node", n.Name, "id", n.ID)
	// It may be gone; if not, it finds out when it starts again.
	tell, cancel := context.WithTimeout(ctx, c.Timing().Lease)
	defer cancel()
	if err := c.CallAddress(tell, member.At(n), methodRemoved, member.IDRequest{ID: r.ID}, nil); err != nil {
		c.logger.Debug("tell a node that it was removed", "node", n.Name, "error", err)
	}
	return member.Empty{}, nil
}
