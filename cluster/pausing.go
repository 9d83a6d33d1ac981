package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

// standBackLook is how often a leader that is not to be primary tries to let the
// one lead that is.
const standBackLook = time.Second

// Pause lets no failover happen by itself from now on, committed on return: only
// the node that was primary last is promoted, until [Cluster.Resume]. A switchover
// is possible.
func (c *Cluster) Pause(ctx context.Context) error {
	if p := c.State().Paused; p != nil {
		return nil
	}
	return c.setPause(ctx, &state.Pause{Since: time.Now().UTC(), By: c.Name()})
}

// Resume lets failovers happen by themselves again, committed on return.
func (c *Cluster) Resume(ctx context.Context) error { return c.setPause(ctx, nil) }

// setPause asks for a pause at the leader, which need not be primary, and returns
// when this node's own state has it.
func (c *Cluster) setPause(ctx context.Context, p *state.Pause) error {
	if err := c.Ask(ctx, state.Command{SetPause: &state.SetPause{Pause: p}}); err != nil {
		return fmt.Errorf("set pause: %w", err)
	}
	if err := c.Await(ctx, func(s *state.State) bool { return (s.Paused != nil) == (p != nil) }); err != nil {
		return fmt.Errorf("wait for the pause to be known here: %w", err)
	}
	return nil
}

// standBack leads without being primary, while the cluster is paused and another
// node was: it lets that one lead as soon as it can. It returns when it does, or
// the pause has ended.
func (c *Cluster) standBack(ctx context.Context, epoch uint64) error {
	s := c.State()
	c.setRole(RoleFenced, epoch, "paused: only "+c.NameOf(s.Primary.Node)+" may be primary")
	c.logger.Warn("failover is paused: there is no primary until the last one is back, or lsnode resume",
		"primary", c.NameOf(s.Primary.Node), "since", s.Paused.Since)
	tick := time.NewTicker(standBackLook)
	defer tick.Stop()
	for {
		changed := c.Changed()
		s := c.State()
		if s.MayBePrimary(c.Self()) {
			return nil
		}
		for _, heir := range []string{s.Paused.Heir, s.Primary.Node} {
			if heir == "" || !c.IsVoter(heir) || !c.Answers(ctx, heir) {
				continue
			}
			if err := c.transfer(ctx, heir); err == nil {
				return c.awaitOther(ctx)
			} else if ctx.Err() == nil {
				c.logger.Info("let the last primary lead", "node", c.NameOf(heir), "error", err)
			}
		}
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// nameHeir lets a switchover's target be promoted although the cluster is paused.
// undo takes that back, if it was not.
func (c *Cluster) nameHeir(ctx context.Context, target string) (undo func(), err error) {
	p := c.State().Paused
	if p == nil {
		return func() {}, nil
	}
	with := func(heir string) error {
		next := *p
		next.Heir = heir
		_, err := c.Apply(ctx, state.Command{SetPause: &state.SetPause{Pause: &next}})
		return err
	}
	if err := with(target); err != nil {
		return nil, fmt.Errorf("name the heir: %w", err)
	}
	return func() {
		if err := with(""); err != nil {
			c.logger.Warn("a node that was to take over may still, in spite of the pause", "node", c.NameOf(target),
				"error", err)
		}
	}, nil
}

// barred returns the voters that a pause keeps from being primary.
func (c *Cluster) barred(voters []string) []string {
	return slices.DeleteFunc(slices.Clone(voters), c.State().MayBePrimary)
}
