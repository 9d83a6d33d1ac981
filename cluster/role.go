package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/reconfig"
	"github.com/lsnode/lsnode/cluster/internal/succession"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// Role is a node's current function in the cluster.
type Role string

// The roles, with the names that "lsnode status" shows.
const (
	RoleFenced    Role = "fenced"    // has no active role, for example because no primary is known
	RoleFollower  Role = "follower"  // follows a primary
	RoleCandidate Role = "candidate" // the Raft leader before its promotion, or a sole voter that awaits its election
	RolePrimary   Role = "primary"   // may write while its lease is valid
)

// RoleChange describes a change of a node's role. When a follower switches to another primary, Role and Was
// are equal.
type RoleChange struct {
	Role, Was Role
	Epoch     uint64
	Reason    string // human-readable
}

// Run takes part in the cluster, as follower, candidate or primary, until ctx is done. It must be called only
// once. If this node cannot remain a member, Run stops early with [ErrRemoved], [ErrDropped], [ErrTwin] or
// [ErrUpgrade].
//
// Before returning, Run gives up the lease and makes the databases read-only. If that fails, it returns the
// failure, unless it has one of the errors above. The databases of a sole voter stay writable.
func (c *Cluster) Run(ctx context.Context, data Data) error {
	if c.Fresh() {
		return errors.New("run cluster: the data directory does not belong to a cluster yet; bootstrap or join first")
	}
	// This node may have learned during Open that it must not take part, for example because it was removed
	// from the cluster. If so, return before it announces itself to the leader.
	if why := c.Removal(); why != nil {
		return why
	}
	ctx, stop := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer c.releases.Wait()
	defer stop(nil)
	wg.Go(func() { c.joining.Run(ctx) })
	wg.Go(func() { c.ShareFeatureLevels(ctx) })
	wg.Go(func() { c.WatchLiveness(ctx) })
	wg.Go(func() { c.Keys.Run(ctx) })
	wg.Go(func() { c.ForgetFormerMembers(ctx, c.config.expiry) })
	wg.Go(func() { c.succession.Run(ctx) })
	wg.Go(func() { c.archive.Run(ctx) })
	wg.Go(func() { c.adaptive.Run(ctx) })
	wg.Go(func() {
		select {
		case <-c.Removed():
			stop(c.Removal())
		case <-ctx.Done():
		}
	})
	c.setData(data)
	defer c.setData(nil)
	// If this node reported its positions while it exits, the election would stop waiting for its restart.
	defer context.AfterFunc(ctx, func() {
		if c.returning.Load() {
			c.setData(nil)
		}
	})()

	p := backoff.Backoff{Max: time.Second}
	var err error
	for ctx.Err() == nil {
		err = c.runRole(ctx, data)
		if err == nil || ctx.Err() != nil {
			p.Reset()
			continue
		}
		c.logger.Warn("role ended", "role", c.Role(), "error", err)
		p.Wait(ctx)
	}
	c.setRole(RoleFenced, 0, "stopped")
	if why := c.Removal(); why != nil && errors.Is(context.Cause(ctx), why) {
		return why
	}
	if unfenced, ok := errors.AsType[*termError](err); ok && !errors.Is(unfenced, context.Canceled) {
		return unfenced
	}
	return nil
}

// runRole picks the role that fits this node's Raft state and runs it until it ends. An error makes the caller
// pause before it tries again.
func (c *Cluster) runRole(ctx context.Context, data Data) error {
	changed := c.Raft.Changed()
	switch {
	case c.Raft.IsLeader():
		return c.lead(ctx, data)
	case c.SoleVoter():
		// Wait for Raft to elect this node. No other voter exists to become primary, so the databases can stay
		// writable meanwhile.
		c.setRole(RoleCandidate, 0, "the only voter is waiting for Raft")
		if err := c.Raft.StandAlone(); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		return nil
	}
	return c.follow(ctx, data)
}

// follow runs the follower role until the primary or its epoch changes, this node becomes the Raft leader,
// or Data.Follow returns.
func (c *Cluster) follow(ctx context.Context, data Data) error {
	term := c.followerTerm()
	if term.Primary == "" {
		c.setRole(RoleFenced, term.Epoch, "no primary to follow")
	} else {
		c.setRole(RoleFollower, term.Epoch, "primary is "+c.NameOf(term.Primary))
	}
	following, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		defer cancel()
		c.awaitTermEnd(following, term)
	})
	err := data.Follow(following, term)
	if following.Err() != nil {
		return nil
	}
	if err == nil {
		err = errors.New("ended too early")
	}
	return fmt.Errorf("follow in epoch %d: %w", term.Epoch, err)
}

// followerTerm returns the current primary, its epoch and the history of primaries from the replicated state.
// It returns the zero value while that state may be stale.
func (c *Cluster) followerTerm() FollowerTerm {
	s, ok := c.Current()
	if !ok {
		return FollowerTerm{}
	}
	t := FollowerTerm{Epoch: s.Primary.Epoch, Primary: s.Primary.Node, Timeline: s.Timeline()}
	if t.Primary == c.Self() {
		t.Primary = "" // the replicated state still names this node as primary, and a node cannot follow itself
	}
	return t
}

// awaitTermEnd blocks until the primary or its epoch changes, this node becomes the Raft leader, or ctx is
// done.
func (c *Cluster) awaitTermEnd(ctx context.Context, term FollowerTerm) {
	for {
		changed, leader := c.Changed(), c.Raft.Changed()
		now := c.followerTerm()
		if c.Raft.IsLeader() || now.Epoch != term.Epoch || now.Primary != term.Primary {
			return
		}
		select {
		case <-changed:
		case <-leader:
		case <-ctx.Done():
			return
		}
	}
}

// lead runs while this node is the Raft leader. It tries to promote the node and, if that succeeds, runs the
// primary role.
func (c *Cluster) lead(ctx context.Context, data Data) error {
	leading := c.Raft.Leading()
	if leading == nil {
		return nil // leadership was just lost; return so that the node can follow
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(leading, func() { cancel(errLeadershipLost) })()
	if c.config.Witness {
		return c.leadAsWitness(ctx)
	}

	ifFailed := c.backOff(ctx)
	began := time.Now()
	d, err := c.beginCandidacy(ctx, data)
	if err != nil {
		return c.ignoreIfCanceled(ctx, err)
	}
	d.ifFailed = ifFailed
	// An operator may have paused failover. This check must come after beginCandidacy, which brings the local
	// copy of the cluster state up to date.
	if !c.State().MayBePrimary(c.Self()) {
		return c.leadWhilePaused(ctx, d.epoch)
	}
	c.setRole(RoleCandidate, d.epoch, "elected by Raft")
	if err := c.joining.AwaitCurrent(ctx); err != nil {
		return c.ignoreIfCanceled(ctx, err)
	}
	targets, answered, err := d.plan(ctx)
	if errors.Is(err, errHandOverFailed) {
		return nil // campaign again
	}
	if err != nil {
		if answered {
			c.notifyFenced(ctx, d.epoch, succession.TermEnd{})
		}
		if errors.Is(err, errHandedOver) {
			return c.awaitLeadershipLoss(ctx)
		}
		if errors.Is(err, promote.ErrAbstain) {
			return c.leadWithoutSuccessor(ctx, d.epoch)
		}
		return d.abort(ctx, err)
	}
	t := &primary{c: c, data: data, epoch: d.epoch, raftTerm: d.raftTerm, switches: make(chan *switchRequest)}
	t.stopped, t.chosen = d.stopped, d.chosen
	t.keeper, t.timing = c.newKeeper(d.epoch), c.adaptive.NewTerm()
	t.keeper.Delayed = t.timing.Observe
	return c.serveTerm(ctx, d, t, targets, began)
}

// serveTerm promotes this node to primary and runs its term. It starts renewing the lease before the promotion.
func (c *Cluster) serveTerm(ctx context.Context, d *candidate, t *primary, targets map[string]promote.Target,
	began time.Time) error {
	var wg sync.WaitGroup
	renewing, stopRenewing := context.WithCancel(context.WithoutCancel(ctx))
	t.stopRenewing = stopRenewing
	t.voters = reconfig.New(c.Member, reconfig.Config{Term: t.raftTerm, Keeper: t.keeper, Copies: t.data,
		Timing: c.config.Timing, Logger: c.logger})
	t.archive = c.archive.NewSession(reconfig.ArchiveSessionConfig{Epoch: t.epoch, Term: t.raftTerm, Keeper: t.keeper,
		Voters: t.voters, Copies: t.data})
	t.keeper.Unheard(c.Raft.Silence())
	wg.Go(func() { t.keeper.Run(renewing) })
	wg.Go(func() { t.archive.Keep(renewing) })

	start, err := c.promote(ctx, d, t.keeper, targets)
	if err != nil {
		stopRenewing()
		wg.Wait()
		c.notifyFenced(ctx, d.epoch, succession.TermEnd{})
		return d.abort(ctx, err)
	}
	c.voter.BecomePrimary(d.epoch)
	c.setRole(RolePrimary, d.epoch, fmt.Sprintf("promoted within %v", time.Since(began).Round(time.Millisecond)))
	promoted := time.Now()
	switched, cause, err := t.run(ctx, start)
	if errors.Is(cause, errResigned) {
		c.noteResignation(d.epoch, time.Since(promoted))
	}
	stopRenewing()
	wg.Wait()
	c.setRole(RoleFenced, d.epoch, "term ended: "+cause.Error())
	fenced := err == nil
	err = c.afterTerm(ctx, d.epoch, switched, err)
	if fenced && switched != nil { // the successor needs this node as a follower, even if the store hangs
		c.releases.Go(func() { t.archive.Release(ctx) })
	} else if fenced {
		t.archive.Release(ctx)
	}
	if err == nil && errors.Is(cause, errResigned) {
		return cause // return an error, so that Run pauses before this node tries to become primary again
	}
	return err
}

// promote makes this node the primary. It brings each database to the position given in the targets argument,
// commits the promotion through Raft, and waits for the lease. It returns the positions at which the databases
// start the new term.
func (c *Cluster) promote(ctx context.Context, d *candidate, k *leasing.Keeper,
	targets map[string]promote.Target) (map[string]state.Position, error) {
	start, err := d.data.Advance(ctx, d.epoch, d.timeline, targets)
	if err != nil {
		return nil, fmt.Errorf("advance databases: %w", err)
	}
	for db, t := range targets {
		if got := start[db]; got.Compare(t.Position) < 0 {
			return nil, fmt.Errorf("advance databases in epoch %d: %s is at %s, behind %s", d.epoch, db, got, t.Position)
		}
	}
	d.record.Advanced = state.Wall(time.Now())
	command := state.Promote{Record: &d.record, Epoch: d.epoch, Node: c.Self(), Start: start, At: state.Wall(time.Now()),
		FirstEpoch: c.State().Began(), RewindTasks: true}
	if _, err := c.Apply(ctx, state.Command{Promote: &command}); err != nil {
		return nil, fmt.Errorf("commit term %d: %w", d.epoch, err)
	}
	waitCtx, cancel := context.WithTimeout(ctx, c.Patience())
	defer cancel()
	if err := k.AwaitValid(waitCtx); err != nil {
		return nil, err
	}
	line := c.State().Timeline()
	for _, term := range line.Terms {
		if term.Epoch == d.epoch {
			return term.Start, nil
		}
	}
	return nil, fmt.Errorf("commit term %d: %w", d.epoch, member.ErrStaleEpoch)
}

// afterTerm helps another node take over once this node has stopped being primary. Normally it tells the voters
// that writes have stopped, so that they need not wait out the lease, and passes on Raft leadership.
//
// The caller passes a non-nil err argument if the databases may still be writable. The voters are then not
// told.
func (c *Cluster) afterTerm(ctx context.Context, epoch uint64, switched *switchRequest, err error) error {
	target := ""
	if switched != nil {
		target = switched.target
	}
	if err != nil {
		// This node's databases may still be writable, so no new primary may start until this node's lease
		// expires. The other voters wait for that anyway, because they granted the lease. Make this node's own
		// voter wait too.
		c.voter.Deposed()
	} else {
		last := succession.TermEnd{Reason: state.CauseFenced}
		if switched != nil {
			last = succession.TermEnd{Reason: switched.cause, Held: time.Since(switched.began), Heir: target}
		}
		c.notifyFenced(ctx, epoch, last)
	}
	if switched != nil {
		transferErr := c.transfer(switched.ctx, target)
		switched.done <- transferErr
		if transferErr == nil && err == nil {
			return c.awaitLeadershipLoss(ctx)
		}
		return errors.Join(err, transferErr)
	}
	// A former primary normally transfers Raft leadership below, so that another node takes over. Skip that if
	// this node lost leadership and has since been elected again. A new election has already chosen this node,
	// whereas a transfer could pick a node that is far behind.
	reelected := errors.Is(context.Cause(ctx), errLeadershipLost)
	// Transfer Raft leadership, so that another node becomes primary. But keep leadership if this node knows
	// that "lsnode recover" has replaced this cluster with a new one. Another leader might not know that, and
	// would become primary alongside the new cluster's primary.
	if c.Raft.IsLeader() && !reelected && len(c.Voters()) > 1 && !c.joining.Replaced() {
		transferring := context.WithoutCancel(ctx)
		if ctx.Err() != nil { // this node is stopping, and the others may be gone
			var cancel context.CancelFunc
			transferring, cancel = context.WithTimeout(transferring, c.Timing().Renewal)
			defer cancel()
		}
		if transferErr := c.transfer(transferring, ""); transferErr != nil {
			c.logger.Info("keep leading", "reason", transferErr)
		}
	}
	return err
}

// transfer transfers Raft leadership to target. If target is empty, it picks any responsive voting host that
// is not a witness.
func (c *Cluster) transfer(ctx context.Context, target string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*(c.Timing().Raft+c.Raft.DiskAllowance())+time.Second)
	defer cancel()
	if err := c.Raft.TransferTo(ctx, target); err != nil {
		return fmt.Errorf("hand over leadership: %w", err)
	}
	return nil
}

// awaitLeadershipLoss waits briefly for a transfer of Raft leadership to take effect. Otherwise this node might
// still see itself as leader and try to become primary again.
func (c *Cluster) awaitLeadershipLoss(ctx context.Context) error {
	timer := time.NewTimer(c.Timing().Raft)
	defer timer.Stop()
	select {
	case <-ctx.Done(): // leadership was lost, or the node is stopping
	case <-timer.C:
	}
	return nil
}

// ignoreIfCanceled returns err, or nil if ctx is done. An error would make the node pause before it starts its
// next role. That pause is pointless if the node merely lost Raft leadership or is stopping.
func (c *Cluster) ignoreIfCanceled(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		c.logger.Info("candidacy ended", "reason", context.Cause(ctx).Error())
		return nil
	}
	return err
}
