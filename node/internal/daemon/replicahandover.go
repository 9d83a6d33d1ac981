package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/autohandover"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

const (
	// replicaHandoverPoll is how often a read replica checks whether it is primary, and has a successor.
	replicaHandoverPoll = 2 * time.Second
	// replicaHandoverRest is the longest pause between two switchovers, each of which may interrupt writes.
	replicaHandoverRest = 5 * time.Minute
)

// errNoSuccessor means that no other host is ready to become primary.
var errNoSuccessor = errors.New("no other host can become primary yet")

// handOverAsReadReplica gives the primary role away whenever this read replica has it, until ctx is done.
//
// A voter that restarts with --nonvoter keeps its vote until another primary demotes it, so it can be elected. It does
// not decline, because it may be the only voter, or the only one that works.
func (n *Node) handOverAsReadReplica(ctx context.Context) {
	rest := backoff.Backoff{Min: replicaHandoverPoll, Max: replicaHandoverRest}
	var logged string
	for backoff.Until(ctx, coalesce.After(replicaHandoverPoll)) {
		epoch := n.gateFacts().Epoch
		if epoch == 0 {
			continue
		}
		attempted, err := n.switchToPromotable(ctx, epoch)
		if err != nil && err.Error() != logged && ctx.Err() == nil {
			logged = err.Error()
			n.log.Warn("this node runs with --nonvoter, but stays primary until it can hand over", "reason", err)
		}
		if attempted { // even after a success, a successor that fails can return the role
			rest.Wait(ctx)
		}
	}
}

// switchToPromotable ends the term of the given epoch with a switchover to the best host that can take over. It reports
// whether any switchover has got far enough to affect the writers.
func (n *Node) switchToPromotable(ctx context.Context, epoch uint64) (attempted bool, err error) {
	err = errNoSuccessor
	for _, host := range n.cluster.Successors(ctx) {
		// The second of two hosts receives its vote during the switchover.
		mayVote := n.cluster.IsVoter(host.ID) || n.cluster.SoleVoter()
		if !mayVote || !n.cluster.Alive(host.ID) {
			continue
		}
		if err := autohandover.ReadReplica.Check(n.gateFacts(), epoch); err != nil {
			return attempted, err
		}
		if err = n.cluster.Switchover(ctx, host.ID); err == nil {
			n.log.Info("handed the primary role over, because this node runs with --nonvoter", "to", host.Name)
			return true, nil
		}
		attempted = attempted || !isNotReady(err)
	}
	return attempted, err
}

// isNotReady reports whether a switchover was rejected because its target is absent or still catching up.
func isNotReady(err error) bool {
	return errors.Is(err, cluster.ErrNotCaughtUp) || errors.Is(err, cluster.ErrNotVoter) || errors.Is(err, cluster.ErrUnreachable)
}
