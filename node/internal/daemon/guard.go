package daemon

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/guard"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
)

// errGuardFenced ends this node's term as primary. It means that the node's guard process considered the node
// dead or hung, and made its databases read-only.
var errGuardFenced = errors.New("the guard fenced the databases because this node did not renew its lease in time")

// guardPollInterval is how often a primary checks whether its guard process has made the databases read-only.
const guardPollInterval = 200 * time.Millisecond

// openGuard sets up the state that this node shares with its guard process. If that fails, the node runs
// without a guard.
func (n *Node) openGuard() {
	if len(n.cfg.Guard) == 0 {
		return
	}
	c, err := guard.Open(guard.Config{
		Command: n.cfg.Guard, Node: n.cluster.Self(), DataDir: n.cfg.DataDir, Timing: n.cluster.Timing(), Output: os.Stderr,
		Logger: n.log,
	})
	if err != nil {
		n.log.Error("this node has no guard; if it dies or hangs, failover waits for its lease to expire, "+
			"and local applications may continue to write",
			"error", err)
		n.guardErr = err
		return
	}
	n.shared.Guard = c
	if late := c.Status().Late; late.Count > 0 {
		n.log.Warn("this node's guard has fenced databases too late in the past; "+
			"check the quarantine for commits made during the delay",
			"times", late.Count, "worst", late.Worst, "last", late.Last)
	}
}

// startGuard runs the guard, a watchdog process that makes the databases read-only if this node dies or hangs.
// The returned function stops the guard. Call it only after the node has made the databases read-only itself,
// because they need the guard until then.
func (n *Node) startGuard() (end func()) {
	if n.shared.Guard == nil {
		return func() {}
	}
	return background.Run(func(ctx context.Context) { _ = n.shared.Guard.Run(ctx) }, n.updateGuardVoters)
}

// updateGuardVoters keeps this node's guard process informed of the current voters. If the node dies or hangs,
// the guard blocks writes and tells the voters, so that they can elect a new primary before the lease expires.
func (n *Node) updateGuardVoters(ctx context.Context) {
	for {
		changed := n.cluster.Changed()
		if err := n.shared.Guard.Voters(n.cluster.Peers()); err != nil {
			n.log.Warn("cannot send the list of voters to the guard", "error", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// watchGuard blocks until this node's guard process has made the databases read-only in the given epoch, and
// then returns errGuardFenced. It returns nil if ctx is done first.
func (n *Node) watchGuard(ctx context.Context, epoch uint64) error {
	for !n.shared.Guard.Fenced(epoch) {
		interval := guardPollInterval
		if n.cluster.SoleVoter() { // Its lease does not expire.
			interval = time.Second
		}
		if !backoff.Until(ctx, coalesce.After(interval)) {
			return nil
		}
	}
	n.metrics.GuardFences.Inc()
	n.shared.Events.Add(events.Event{Type: events.Guard, Change: events.ChangeFenced, Epoch: epoch,
		Reason: errGuardFenced.Error()})
	return errGuardFenced
}

// guardStatus returns the status of this node's guard process.
func (n *Node) guardStatus() api.Guard {
	s := n.shared.Guard.Status()
	g := api.Guard{PID: s.PID, Restarts: s.Restarts, Late: s.Late.Count,
		LateMS: float64(s.Late.Worst.Microseconds()) / 1000}
	if s.Late.Count > 0 {
		g.LateAt = s.Late.Last.UTC().Format(time.RFC3339Nano)
	}
	switch {
	case n.guardErr != nil:
		return api.Guard{State: api.GuardAbsent, Error: n.guardErr.Error()}
	case n.shared.Guard == nil:
		return api.Guard{State: api.GuardOff}
	case s.Alive:
		g.State = api.GuardAlive
	default:
		g.State, g.Error = api.GuardAbsent, s.Err
	}
	return g
}
