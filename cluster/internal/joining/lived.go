package joining

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// An operator may run "lsnode recover" on a node that was only partitioned, while a quorum of the other nodes
// kept running. There are then two clusters. The original one survives, and the recovered node rejoins it in
// these steps:
//
//	query the other nodes ─▶ ask to be removed ─▶ discard the Raft state ─▶ join
//
// The removal must come first. Otherwise the node would still be a voter with an empty Raft log, and could help
// elect a leader that lacks committed entries.

// A livedRequest asks a node whether its cluster has kept working since "lsnode recover" was run at the given
// time. If so, the sender treats the recovery as a mistake, because only a cluster that is down needs one.
type livedRequest struct {
	At time.Time `json:"at"`
}

type livedResponse struct {
	// The Lived field is true if the cluster has had a primary from livedRequest.At until now, apart from short
	// gaps. A node that has just started does not know yet. Such a node sets the field to true, so that a
	// working cluster is not taken for dead.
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

// handleLived reports whether this node's cluster has had a primary from r.At until now, apart from short gaps.
// The sender uses the result to decide whether "lsnode recover" was needed.
//
// A node that has just started does not know yet. It reports true, so that the sender does not abandon a
// working cluster.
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

// The nodes that "lsnode recover" removed may have kept the original cluster running, which would make the
// recovery a mistake. droppedNodesLived asks them, and returns true if any node confirms it.
//
// The second result is a node that confirmed it and currently has a primary, or nil.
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

// A mistaken "lsnode recover" splits this node off from a working cluster. The yield method arranges for this
// node to rejoin that cluster through the given member, and reports whether it succeeded. Commits made here
// since the split are later quarantined.
//
// The method refuses if other nodes have joined this node since the split. An operator must then choose between
// the two clusters.
func (j *Joining) yield(ctx context.Context, to state.Node) bool {
	s := j.member.State()
	if len(s.Permanent()) > 1 {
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
