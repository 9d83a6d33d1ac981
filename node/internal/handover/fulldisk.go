package handover

import (
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/internal/sys/space"
)

// explainFullDisk adds the way out to the error of a switchover that has failed for lack of space. A shutdown has already
// taken that way.
func (h *Coordinator) explainFullDisk(err error) error {
	if !space.Full(err) || h.Stopping() {
		return err
	}
	return fmt.Errorf("%w; %s", err, fullDiskAdvice(h.Config.Name, h.othersCanElect(), h.Cluster.State().Paused != nil))
}

// othersCanElect reports whether the live voters are a majority without this node.
func (h *Coordinator) othersCanElect() bool {
	votes := len(slices.DeleteFunc(h.Cluster.VotingHosts(), func(id string) bool {
		return id == h.Cluster.Self() || !h.Cluster.Alive(id)
	}))
	if h.ArchiveVotes() {
		votes++
	}
	return majority.Of(len(h.Cluster.Voters())).Reached(votes)
}

// fullDiskAdvice returns the ways to replace a primary whose disk is full, with their costs.
func fullDiskAdvice(primary string, othersCanElect, paused bool) string {
	advice := "free some space on " + primary + " and repeat the switchover, which loses nothing"
	if !othersCanElect {
		return advice + "; do not stop lsnode there, because the other voters are no majority"
	}
	advice += "; if you cannot, "
	if paused {
		advice += "run lsnode resume, and "
	}
	return advice + "stop the application and lsnode there to cause a failover: " +
		"the new primary then lacks any commits that did not fit into the log, which no sync has confirmed, " +
		"and " + primary + " quarantines them when it returns with free space"
}
