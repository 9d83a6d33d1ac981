package daemon

import (
	"context"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/database/disk"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// watchDisks waits until this node cannot write to one of its disks and another node can take over. It then
// gives up the lease and returns the disk error, which ends this node's term as primary. It returns nil when
// ctx is done.
func (n *Node) watchDisks(ctx context.Context, r *role.Session, term cluster.PrimaryTerm) error {
	if term.Abandon == nil || term.Successor == nil {
		return nil
	}
	for interval := guardPollInterval; backoff.Until(ctx, coalesce.After(interval)); {
		interval = disk.ProbeInterval
		if n.cluster.SoleVoter() {
			continue
		}
		err := n.disks.Err()
		if err == nil {
			interval = guardPollInterval // shares the wakeups of guardMonitor.watch
			continue
		}
		if successor := term.Successor(ctx); successor != "" && n.handover.DeliverAndAbandon(r, successor, term.Abandon) {
			return err
		}
	}
	return nil
}

// mayWriteBehind implements [txlog.Options].WriteBehind, so that a primary keeps sending commits while its log stalls.
// A follower's replica must not get ahead of its log, and a sole voter loses nothing by sending late.
func (n *Node) mayWriteBehind() bool { return n.roles.Session() != nil && !n.cluster.SoleVoter() }

// logStalled implements [database.Session].LogStalled. A disk that also holds the database does not count, because it
// stops the writers by itself.
func (n *Node) logStalled(ctx context.Context, path string) bool {
	period := n.cluster.Timing().Lease / 3
	return n.disks.DataDirStalled(ctx, path, period, n.shared.TXLog.Blocked) && !n.cluster.SoleVoter()
}
