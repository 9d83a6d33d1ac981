package daemon

import (
	"context"

	"github.com/lsnode/lsnode/internal/core/autohandover"
	"github.com/lsnode/lsnode/node/internal/handover"
)

// Handover implements [cluster.Data]. It blocks writers on all databases, sends the remaining commits,
// waits until the target node has them on disk, and then makes the databases read-only.
func (n *Node) Handover(ctx context.Context, target string) error {
	return n.handover.Handover(ctx, target)
}

// handoverNeeds returns the components with which this node hands over and stops.
func (n *Node) handoverNeeds() handover.Node {
	return handover.Node{
		Config: &n.cfg, Logger: n.log, TXLog: n.shared.TXLog, Cluster: n.cluster, Role: n.roles, Databases: n.databases,
		Strays: n.strays, Peers: n.others, Followers: n.heartbeats, App: n.app, Proxies: n.proxies,
		Archives: n.archives, ArchiveVotes: n.vote.Available, DrainSQL: n.sql.Drain, FinishSQL: n.sql.Finish,
		OnHandedOver:  n.recordHandover,
		SentToVoters:  func() int64 { return n.pulls.SentToVoters() }, // set when the node enters its cluster
		ExtendTimeout: n.notifier.ExtendTimeout,
	}
}

// gateFacts returns the facts that decide whether an automatic handover may run.
func (n *Node) gateFacts() autohandover.Facts {
	f := autohandover.Facts{State: n.cluster.State(), SoleVoter: n.cluster.SoleVoter(), Stopping: n.handover.Stopping()}
	if term := n.roles.Session(); term != nil && term.Ctx.Err() == nil {
		f.Epoch = uint64(term.Epoch)
	}
	return f
}
