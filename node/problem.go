package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/health"
)

const (
	// problemInterval is how often a node checks whether it has a problem.
	problemInterval = 2 * time.Second
	// problemLag is the lag from which a read replica reports [api.ProblemLagging]. The alert LsnodeLag uses the
	// same limit.
	problemLag = 10 * time.Second
)

// announceProblems publishes this node's problem by gossip until ctx is done. Every node can thus pick
// out the few replicas that need attention without querying them all.
func (n *Node) announceProblems(ctx context.Context) error {
	for backoff.Until(ctx, aligned.After(problemInterval)) {
		n.cluster.AnnounceProblem(string(n.problem()))
	}
	return nil
}

// problem returns the most fundamental reason why this read replica does not serve current data, or "". Any other
// node reports only that it keeps failing to follow the primary, because a sync then cannot count on it.
func (n *Node) problem() api.Problem {
	if !n.cfg.Nonvoter {
		if slices.ContainsFunc(n.databases.All(), (*database.Database).Stalled) {
			return api.ProblemNotReady
		}
		return ""
	}
	if n.cluster.NoInbound() {
		return api.ProblemUnreachable
	}
	all, notCreated := n.conditions()
	if err := n.ready(all, notCreated); err != nil {
		// A database that the application has not created yet is not this replica's problem.
		if e, ok := errors.AsType[*api.Error](err); !ok || len(e.Unmade) == 0 {
			return api.ProblemNotReady
		}
	}
	if err := health.Current(n.withStrayFiles(all), problemLag); err != nil && !errors.Is(err, health.ErrLagUnknown) {
		return api.ProblemLagging
	}
	return ""
}

// stranded reports whether this node logged a database in an earlier term but failed to register it, which only a primary
// can do. A state with a later primary has all registrations of that term, so a lagging follower is not misled.
func (n *Node) stranded(d *database.Database) bool {
	s, last := n.cluster.State(), n.shared.TXLog.Last(d.Name)
	return !last.IsZero() && uint64(last.Epoch) < s.Primary.Epoch && s.Primary.Node != n.cluster.Self() &&
		!s.IsRegistered(d.Name) && !n.databases.Unregistered(d.Name)
}

// reportStranded adds an error to the status of each stranded database that still has a file.
func (n *Node) reportStranded(all []api.Database) {
	for i, db := range all {
		if d := n.databases.Known(db.Name); d != nil && db.Error == "" && n.stranded(d) && !d.Missing() {
			all[i].Error = "it was created while this node was losing the primary role, so its commits are only on this node; " +
				"to replicate it, run lsnode switchover --to " + n.cfg.Name + "; to discard it, remove " + d.Path
		}
	}
}
