package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// stopWait bounds how long a graceful stop tries to hand over first.
	stopWait = 8 * time.Second
	// stopAlone is how long it is tried if no other voter answers: all may be stopped at once.
	stopAlone = 1500 * time.Millisecond
	// tailWait bounds how long the others are waited for who are to have the last commits.
	tailWait = time.Second
	// stopWithin is how long a stop may take in all. Service managers are told to wait for 30 s.
	stopWithin = 24 * time.Second
)

// stopLeft returns how much of that is left for the operator's commands, which come last.
func (n *Node) stopLeft() time.Duration {
	left := stopWithin
	if began := n.stopping.Load(); began != nil {
		left -= time.Since(*began)
	}
	return min(max(left, time.Second), stopWait)
}

// handLeft returns how much is left of the time in which a stop hands over.
func (n *Node) handLeft() time.Duration {
	if began := n.stopping.Load(); began != nil {
		return stopWait - time.Since(*began)
	}
	return 0
}

// closeLeft returns how long write transactions are waited for at the end of a term: less where
// a stop has used up most of its time, and what follows needs some.
func (n *Node) closeLeft() time.Duration {
	began := n.stopping.Load()
	if began == nil {
		return catalog.FenceWait
	}
	return min(max(stopWithin-4*time.Second-time.Since(*began), time.Second), catalog.FenceWait)
}

// handOver makes another node primary before this one stops, if it can. Else it closes the
// databases with all that was committed in the log and in the archive, and returns an error if a
// majority, or the archive, lacks some of that.
func (n *Node) handOver() error {
	if n.cluster.Role() != cluster.RolePrimary {
		return nil
	}
	if n.cluster.SoleVoter() {
		return n.archives.FlushOnShutdown(n.handLeft())
	}
	why := errors.New("failover is paused: no node is primary until this one is back, or lsnode resume")
	if n.cluster.State().Paused == nil {
		if why = n.handOverToAny(); why == nil {
			return nil
		}
	}
	n.log.Warn("stopping without having handed over: the others elect a primary when the lease has ended", "error", why)
	left, err := n.closeAlone()
	if err != nil {
		n.log.Warn("close the databases before the end", "error", err) // it is tried again
		if left == nil && n.cluster.Role() == cluster.RolePrimary {
			left = fmt.Errorf("it is not known whether the others have the last commits: %w", err)
		}
	}
	if left != nil {
		return fmt.Errorf("hand over before the end: %w; %w", why, left)
	}
	return nil
}

// handOverToAny tries it until another node is primary: the one that is chosen first may be
// stopping as well.
func (n *Node) handOverToAny() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopWait)
	defer cancel()
	wait := backoff.MinDelay
	for began := time.Now(); ; wait = backoff.Wait(ctx, wait) {
		err := n.cluster.StepDown(ctx)
		alone := errors.Is(err, cluster.ErrUnreachable) && !errors.Is(err, cluster.ErrNotCaughtUp) &&
			time.Since(began) > stopAlone
		if err == nil || alone || ctx.Err() != nil || n.cluster.Role() != cluster.RolePrimary {
			return err
		}
	}
}

// closeAlone captures what was committed last, has the others get it that answer, and the archive,
// and closes all databases to writers. left names what was left behind.
func (n *Node) closeAlone() (left, err error) {
	r := n.roles.Session()
	if r == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), handoverWait)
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
		left = fmt.Errorf("the last commits of %s are on this node alone: start it again before the others go on without them",
			strings.Join(behind, ", "))
	} else {
		left = n.archives.FlushOnShutdown(n.handLeft())
	}
	r.HandingOver.Store(true)
	closing, stop := context.WithTimeout(context.Background(), handoverWait) // the others have used that one up, perhaps
	defer stop()
	return left, h.Fence(closing, left == nil)
}

// replicateTail waits until a majority has all that is logged, for a moment, and returns the
// databases of which it lacks something.
func (n *Node) replicateTail(ctx context.Context, r *role.Session) (behind []string) {
	ctx, cancel := context.WithTimeout(ctx, tailWait)
	defer cancel()
	for name, pos := range n.heartbeats.Ends().Positions {
		r.Barrier.MarkDurable(n.cluster.Self(), map[string]walstream.Position{name: pos})
		if _, err := r.Barrier.Wait(ctx, r.Ctx, name, pos); err != nil {
			behind = append(behind, name)
		}
	}
	return behind
}
