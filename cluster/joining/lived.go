package joining

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// A node may be made to go on alone, by a recovery, while it was merely cut off and a majority went on
// without it. Who has had its primaries all the time is the cluster: the node gives way. The steps are
// in this order, so that no vote is ever that of a node which has forgotten what it has confirmed:
//
//	ask those it went on without ─▶ have them remove this node ─▶ forget its part in Raft ─▶ join

// livedRequest asks whether the other one's cluster has had its primaries through a moment.
type livedRequest struct {
	At time.Time `json:"at"`
}

type livedAnswer struct {
	Lived   bool `json:"lived"`   // or it can't tell yet
	Primary bool `json:"primary"` // it has one now
}

// silence is how long a cluster may be without a sign of its primary and still count as alive.
const silence = time.Minute

// LivedThrough tells whether this node's cluster has been alive since before a moment.
func (j *Joining) LivedThrough(at time.Time) bool {
	if at.IsZero() {
		return false
	}
	s := j.member.State()
	heard := j.primaries.Heard(s)
	return time.Since(heard) < silence && s.LivedThrough(at, heard)
}

// answerLived answers [livedRequest]. A node that has just started hears of its primary soon, if there
// is one, and can't tell before.
func (j *Joining) answerLived(r livedRequest) livedAnswer {
	if r.At.IsZero() {
		return livedAnswer{}
	}
	heard := j.primaries.Heard(j.member.State())
	if heard.IsZero() && time.Since(j.config.Opened) < member.StartTogether {
		return livedAnswer{Lived: true}
	}
	return livedAnswer{Lived: j.LivedThrough(r.At), Primary: time.Since(heard) < j.member.Timing().Lease}
}

// livedOn asks the nodes that a recovery has gone on without whether they were away at all. by is one of
// them that has a primary now, nil if none has. Who doesn't answer, or is of a version that can't,
// was away.
func (j *Joining) livedOn(ctx context.Context, s *state.State) (lived bool, by *state.Node) {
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
			var answer livedAnswer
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

// yield has this node, which was recovered alone by mistake, join the cluster that lives: its own
// commits since then are kept in quarantine there, as those of a former primary. Others may have joined
// it meanwhile: then people have to choose. It returns false if nothing has changed.
func (j *Joining) yield(ctx context.Context, to state.Node) bool {
	s := j.member.State()
	if len(s.Nodes) > 1 {
		j.config.Logger.Error("there are two clusters: this one was recovered from a node that was merely cut off, and others have joined it since. "+
			"Stop the nodes of one of them; started with an empty data dir and --peers they join the other", "other", to.Name,
			"address", to.Address)
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, j.member.Patience())
	defer cancel()
	if err := j.member.CallAddress(ctx, member.At(to), methodForget, member.IDRequest{ID: j.member.Self()},
		nil); err != nil {
		j.config.Logger.Warn("this node was recovered alone while the others lived on, and can't join them yet",
			"through", to.Name, "error", err)
		return false
	}
	peers := []string{to.Address}
	for _, n := range s.Dropped {
		peers = append(peers, n.Address)
	}
	if err := j.setDropped(peers); err != nil {
		j.config.Logger.Error("prepare to join anew", "error", err)
		return false
	}
	return true
}

// forget removes a member that is about to give up its part in Raft and to join anew, at the primary.
func (j *Joining) forget(ctx context.Context, r member.IDRequest) (member.Empty, error) {
	term, err := j.primaries.Current()
	if err != nil {
		return member.Empty{}, err
	}
	if _, ok := j.member.State().Nodes[r.ID]; !ok {
		return member.Empty{}, nil
	}
	return member.Empty{}, term.Voters().Remove(ctx, r.ID)
}
