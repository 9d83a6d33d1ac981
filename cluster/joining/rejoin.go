package joining

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream/durable"
)

// rejoinFile is DATA-DIR/rejoin.json: this node was dropped by a recovery of the
// cluster and is to join anew, with the data that it has. It is made first and
// removed last.
const (
	rejoinFile    = "rejoin.json"
	rejoinVersion = 1
)

type rejoin struct {
	Version int      `json:"version"`
	Peers   []string `json:"peers"`
}

// droppedInterval is how often a primary tells those whom a recovery has dropped.
// Of these a majority of the old configuration may come back at once, and would
// elect a primary of their own until they are told.
const droppedInterval = 2 * time.Second

// droppedRequest tells a node that it was dropped.
type droppedRequest struct {
	ID        string `json:"id"`
	Recovered uint64 `json:"recovered"` // what the recovery has set the counter to
	Address   string `json:"address"`   // of who tells, to join through
	// At is when that was. Earlier versions don't say it.
	At time.Time `json:"at,omitzero"`
}

// TellDropped tells, again and again, who is not a member any more since a
// recovery; or has this node join them, if they were never away.
func (j *Joining) TellDropped(ctx context.Context) {
	// Whoever was there all the time can tell by then.
	select {
	case <-time.After(min(2*state.ClocksDiffer-time.Since(j.member.State().RecoveredAt), 2*state.ClocksDiffer)):
	case <-ctx.Done():
	}
	for {
		s := j.member.State()
		if lived, by := j.livedOn(ctx, s); by != nil {
			if j.yield(ctx, *by) {
				return
			}
		} else if !lived {
			j.drop(ctx, s)
		}
		select {
		case <-aligned.After(droppedInterval):
		case <-ctx.Done():
			return
		}
	}
}

// drop tells those that are no members any more.
func (j *Joining) drop(ctx context.Context, s *state.State) {
	for id, n := range s.Dropped {
		if !j.member.Dropped(id) {
			continue // it has joined meanwhile
		}
		tell, cancel := context.WithTimeout(ctx, j.member.Timing().Lease)
		request := droppedRequest{ID: id, Recovered: s.Recovered, Address: j.member.Address(), At: s.RecoveredAt}
		if err := j.member.CallAddress(tell, member.At(n), methodDropped, request, nil); err != nil {
			j.config.Logger.Debug("tell a node that the cluster was recovered without it", "node", n.Name, "error", err)
		}
		cancel()
	}
}

// answerDropped takes the word of a recovered cluster's primary, unless this node
// knows of that recovery and so has joined since, or its cluster was never away.
func (j *Joining) answerDropped(r droppedRequest) error {
	if r.ID != j.member.Self() || r.Recovered <= j.member.State().Recovered {
		return nil
	}
	if j.answerLived(livedRequest{At: r.At}).Lived {
		return fmt.Errorf("the cluster has lived on while the node at %s was recovered without it", r.Address)
	}
	return j.setDropped(append([]string{r.Address}, j.member.Acquaintances()...))
}

// setDropped makes Run end, and the next Open begin to join anew through any of
// the peers.
func (j *Joining) setDropped(peers []string) error {
	if j.member.Removal() != nil {
		return nil
	}
	path := filepath.Join(j.config.DataDir, rejoinFile)
	if err := durable.WriteJSON(path, rejoin{Version: rejoinVersion, Peers: peers}, 0o600); err != nil {
		return fmt.Errorf("prepare to join anew: %w", err)
	}
	j.member.SetRemoved(member.ErrDropped)
	return nil
}

// endRejoin is called once the data dir belongs to a cluster; durable on return.
func endRejoin(dataDir string) error {
	if err := durable.Remove(filepath.Join(dataDir, rejoinFile)); err != nil {
		return fmt.Errorf("end of joining anew: %w", err)
	}
	return nil
}

// BeginRejoin, before the node is a member again, makes the data dir of a dropped node one that belongs to no
// cluster, but for what it has promised and its databases. Its part in the old
// Raft is worth nothing any more. It returns whom to join
// through, those that are known besides included; none if it was not dropped.
func BeginRejoin(dataDir string, identity *identity.Identity, known []string) (peers []string, err error) {
	var r rejoin
	if err := durable.ReadJSON(filepath.Join(dataDir, rejoinFile), rejoinVersion, &r); err != nil {
		return nil, fmt.Errorf("join anew: %w", err)
	}
	if r.Version == 0 { // there is none
		return nil, nil
	}
	if err := os.RemoveAll(filepath.Join(dataDir, "raft")); err != nil {
		return nil, fmt.Errorf("join anew: %w", err)
	}
	if err := durable.SyncDir(dataDir); err != nil {
		return nil, fmt.Errorf("join anew: %w", err)
	}
	if err := identity.ClearCluster(); err != nil {
		return nil, fmt.Errorf("join anew: %w", err)
	}
	for _, peer := range append(r.Peers, known...) {
		if !slices.Contains(peers, peer) {
			peers = append(peers, peer)
		}
	}
	return peers, nil
}
