package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// stepDownBudget limits how long a graceful shutdown tries to hand the primary role to another node. The
	// timeout of the final archive upload is computed from what remains of this budget. The same value also
	// caps the time for the user's hook commands at shutdown.
	stepDownBudget = 8 * time.Second
	// unreachableTimeout is how long a stopping primary tries to hand over its role if no other voter responds.
	// It is short because all nodes may be stopping together.
	unreachableTimeout = 1500 * time.Millisecond
	// tailTimeout limits how long a primary that stops without a successor waits for its last commits to reach
	// a quorum.
	tailTimeout = time.Second
	// shutdownBudget is the time that the whole shutdown should fit into. The systemd, Kubernetes and Compose
	// files in deploy/ allow 30 s before they kill the node.
	shutdownBudget = 24 * time.Second
)

// hookTimeLeft returns the time available to the hooks, which run last during shutdown. That is the unused
// part of shutdownBudget, but at least one second and at most stepDownBudget.
func (n *Node) hookTimeLeft() time.Duration {
	left := shutdownBudget
	if began := n.stopStarted.Load(); began != nil {
		left -= time.Since(*began)
	}
	return min(max(left, time.Second), stepDownBudget)
}

// handoverTimeLeft returns stepDownBudget minus the time since shutdown started, which may be negative. It
// returns zero if the node is not shutting down.
func (n *Node) handoverTimeLeft() time.Duration {
	if began := n.stopStarted.Load(); began != nil {
		return stepDownBudget - time.Since(*began)
	}
	return 0
}

// fenceTimeout returns how long to wait for open write transactions when making the databases read-only. The
// result is smaller late in a shutdown, to leave part of shutdownBudget for the remaining steps.
func (n *Node) fenceTimeout() time.Duration {
	began := n.stopStarted.Load()
	if began == nil {
		return catalog.FenceWait
	}
	return min(max(shutdownBudget-4*time.Second-time.Since(*began), time.Second), catalog.FenceWait)
}

// drainTimeout returns how long to wait for write requests that the proxies have passed to the application. The
// result is smaller in a shutdown, to leave part of stepDownBudget for the handover.
func (n *Node) drainTimeout() time.Duration {
	timeout := n.cfg.ProxyRules.SettleTimeout()
	if n.stopStarted.Load() == nil {
		return timeout
	}
	return min(timeout, max(n.handoverTimeLeft()-3*time.Second, time.Second))
}

// handOverBeforeStop tries to make another node primary before this primary stops. It returns an error if some
// commits may not have reached a quorum or the archive.
//
// If no other voter takes over, it tries to replicate and archive the remaining commits and to make the
// databases read-only. A cluster's only voter just archives its commits.
func (n *Node) handOverBeforeStop() error {
	if n.cluster.Role() != cluster.RolePrimary {
		return nil
	}
	if n.cluster.SoleVoter() {
		return n.archives.FlushOnShutdown(n.handoverTimeLeft())
	}
	cause := errors.New("failover is paused, so there is no primary until this node returns or you run lsnode resume")
	if n.cluster.State().Paused == nil {
		if cause = n.handOverToAny(); cause == nil {
			n.recordHandover()
			return nil
		}
	}
	n.log.Warn("stopping without a handover; the other nodes can elect a primary when the lease expires", "error", cause)
	tailErr, err := n.fenceWithoutHandover()
	if err != nil {
		// Failing to make the databases read-only is only a warning here, because the node tries again when its
		// term as primary ends.
		n.log.Warn("cannot fence the databases before stopping", "error", err)
		if tailErr == nil && n.cluster.Role() == cluster.RolePrimary {
			tailErr = fmt.Errorf("cannot confirm that other nodes have the last commits: %w", err)
		}
	}
	if tailErr != nil {
		return fmt.Errorf("hand over before stopping: %w; %w", cause, tailErr)
	}
	return nil
}

// handOverToAny tries to hand the primary role to any other node before a shutdown. It retries, because the
// chosen node may be shutting down too. The retries end after a timeout, or when this node is no longer
// primary. The timeout is shorter if no other voter responds.
func (n *Node) handOverToAny() error {
	ctx, cancel := context.WithTimeout(context.Background(), stepDownBudget)
	defer cancel()
	var retry backoff.Backoff
	for began := time.Now(); ; retry.Wait(ctx) {
		err := n.cluster.StepDown(ctx)
		alone := errors.Is(err, cluster.ErrUnreachable) && !errors.Is(err, cluster.ErrNotCaughtUp) &&
			time.Since(began) > unreachableTimeout
		if err == nil || alone || ctx.Err() != nil || n.cluster.Role() != cluster.RolePrimary {
			return err
		}
	}
}

// fenceWithoutHandover makes all databases read-only on a primary that stops without a successor. It first
// sends the last commits to the other nodes and, if they reach a quorum, archives them. The tailErr result
// describes commits that did not reach a quorum or the archive.
func (n *Node) fenceWithoutHandover() (tailErr, err error) {
	r := n.roles.Session()
	if r == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), handoverTimeout)
	defer cancel()
	r.Leaving.Store(true)
	n.sql.Drain(ctx)
	h := database.NewHandover()
	if err := h.Drain(ctx, n.databases.All()); err != nil {
		return nil, errors.Join(err, h.Undo(r.Valid))
	}
	if err := n.shared.TXLog.Sync(ctx); err != nil {
		return nil, errors.Join(err, h.Undo(r.Valid))
	}
	if behind := n.replicateTail(ctx, r); len(behind) > 0 {
		tailErr = fmt.Errorf("the last commits of %s are only on this node; "+
			"restart it before the other nodes continue without them",
			strings.Join(behind, ", "))
	} else {
		tailErr = n.archives.FlushOnShutdown(n.handoverTimeLeft())
	}
	r.HandingOver.Store(true)
	// Use a new timeout, because the steps above may have used up ctx.
	closing, stop := context.WithTimeout(context.Background(), handoverTimeout)
	defer stop()
	return tailErr, h.Fence(closing, tailErr == nil)
}

// replicateTail waits up to tailTimeout for a quorum to have every logged commit. It returns the databases
// for which that did not happen.
func (n *Node) replicateTail(ctx context.Context, r *role.Session) (behind []string) {
	ctx, cancel := context.WithTimeout(ctx, tailTimeout)
	defer cancel()
	for name, pos := range n.heartbeats.Ends().Positions {
		r.Barrier.MarkDurable(n.cluster.Self(), map[string]walstream.Position{name: pos})
		if _, err := r.Barrier.Wait(ctx, r.Ctx, name, pos); err != nil {
			behind = append(behind, name)
		}
	}
	return behind
}
