package joining

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// An operator may run "lsnode recover" on a node that was only partitioned, while a quorum of the other nodes
// kept running. There are then two clusters. The side that had a primary throughout survives, and the recovered
// node rejoins it. The recovered node takes these steps:
//
//	query the other nodes ─▶ ask them to remove it ─▶ discard its Raft state ─▶ join
//
// This order ensures that a node that has discarded its Raft log never counts as a voter.

// livedRequest asks whether the receiver's cluster had a primary at a given time. The sender passes the time at
// which "lsnode recover" ran, to find out whether that recovery was a mistake.
type livedRequest struct {
	At time.Time `json:"at"`
}

type livedResponse struct {
	// Lived is true if the responding node's cluster has kept working from the time in the request until now.
	// Short gaps without a primary are tolerated. A node that has just started cannot know yet, and also
	// answers true.
	Lived   bool `json:"lived"`
	Primary bool `json:"primary"` // the responding node has heard from a primary within the last lease duration
}

// maxPrimarySilence is how long a cluster still counts as alive without contact from its primary.
const maxPrimarySilence = time.Minute

// LivedThrough reports whether this node's cluster has had a primary from the given time until now, apart
// from interruptions of up to a minute.
func (j *Joining) LivedThrough(at time.Time) bool {
	if at.IsZero() {
		return false
	}
	s := j.member.State()
	heard := j.primaries.Heard(s)
	return time.Since(heard) < maxPrimarySilence && s.LivedThrough(at, heard)
}

// handleLived reports whether this node's cluster has kept working, with a primary, since the time in the
// request. The answer shows whether a run of "lsnode recover" at that time was a mistake.
//
// A node that has just started and cannot know yet answers yes. That is the safe answer, because a no can make
// nodes abandon a working cluster.
func (j *Joining) handleLived(r livedRequest) livedResponse {
	if r.At.IsZero() {
		return livedResponse{}
	}
	heard := j.primaries.Heard(j.member.State())
	if heard.IsZero() && time.Since(j.config.Opened) < member.StartTogether {
		return livedResponse{Lived: true}
	}
	return livedResponse{Lived: j.LivedThrough(r.At), Primary: time.Since(heard) < j.member.Timing().Lease}
}

// droppedNodesLived checks whether "lsnode recover" was run by mistake on a cluster that was still working. It
// asks the nodes that the command left out, and returns true if any of them says that the old cluster kept its
// primary. Nodes that do not answer are ignored.
//
// If one of the nodes that say so is in contact with a primary now, droppedNodesLived also returns that node.
func (j *Joining) droppedNodesLived(ctx context.Context, s *state.State) (lived bool, by *state.Node) {
	if s.RecoveredAt.IsZero() {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, j.member.Timing().Lease)
	defer cancel()
	var (
		wg sync.WaitGroup
		mu sync.Mutex
	)
	for _, n := range s.Dropped {
		wg.Go(func() {
			var answer livedResponse
			if err := j.member.CallAddress(ctx, member.At(n), methodLived, livedRequest{At: s.RecoveredAt},
				&answer); err != nil || !answer.Lived {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			lived = true
			if answer.Primary {
				by = &n
			}
		})
	}
	wg.Wait()
	return lived, by
}

// yield makes this node rejoin its original cluster through the given node. It is used when "lsnode recover"
// was run on this node although the original cluster was still alive. This node's commits since the recovery
// are later quarantined, like those of a former primary.
//
// yield reports whether this node is now set to rejoin. It refuses if other nodes have joined this node since
// the recovery, because an operator must then choose between the two clusters.
func (j *Joining) yield(ctx context.Context, to state.Node) bool {
	s := j.member.State()
	if len(s.Nodes) > 1 {
		j.config.Logger.Error("there are two clusters: this one was recovered from a node that was only partitioned, "+
			"and other nodes have joined it since; "+
			"stop the nodes of one cluster and restart them with an empty data directory and --peers to join the other", "other",
			to.Name,
			"address", to.Address)
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, j.member.Patience())
	defer cancel()
	if err := j.member.CallAddress(ctx, member.At(to), methodForget, member.IDRequest{ID: j.member.Self()},
		nil); err != nil {
		j.config.Logger.Warn("this node was recovered alone while the others kept running, and cannot rejoin them yet",
			"through", to.Name, "error", err)
		return false
	}
	peers := []string{to.Address}
	for _, n := range s.Dropped {
		peers = append(peers, n.Address)
	}
	if err := j.setDropped(peers); err != nil {
		j.config.Logger.Error("cannot prepare to rejoin the cluster", "error", err)
		return false
	}
	return true
}

// handleForget runs on the primary. It removes a member that is about to discard its Raft state and rejoin.
func (j *Joining) handleForget(ctx context.Context, r member.IDRequest) (member.Empty, error) {
	term, err := j.primaries.Current()
	if err != nil {
		return member.Empty{}, err
	}
	if _, ok := j.member.State().Nodes[r.ID]; !ok {
		return member.Empty{}, nil
	}
	return member.Empty{}, term.Voters().Remove(ctx, r.ID)
}
