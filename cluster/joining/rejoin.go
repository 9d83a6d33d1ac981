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

// rejoinFile, in the data directory, records that a recovery dropped this node and that it must rejoin with
// its existing data. It is written before the Raft state is discarded, and removed after the node has
// rejoined.
const (
	rejoinFile    = "rejoin.json"
	rejoinVersion = 1
)

type rejoin struct {
	Version int      `json:"version"`
	Peers   []string `json:"peers"`
}

// droppedInterval is how often a primary notifies the nodes that "lsnode recover" dropped. It is short
// because those nodes may form a quorum of the old configuration and elect their own primary until they are
// notified.
const droppedInterval = 2 * time.Second

// droppedRequest notifies a node that a recovery dropped it.
type droppedRequest struct {
	ID        string `json:"id"`
	Recovered uint64 `json:"recovered"` // the epoch that the recovery set
	Address   string `json:"address"`   // the sender's address, to join through
	// At is the time of the recovery. Older versions omit it.
	At time.Time `json:"at,omitzero"`
}

// TellDropped runs on the primary and periodically notifies the nodes that "lsnode recover" dropped, until
// ctx is done. If those nodes still had a primary during the recovery, the recovery was a mistake.
// TellDropped then makes this node rejoin them instead, and returns.
func (j *Joining) TellDropped(ctx context.Context) {
	// Right after a recovery, wait for twice the tolerated clock skew. If the old cluster is still alive, its
	// nodes will by then have heard from their primary at a time that is clearly after the recovery.
	select {
	case <-time.After(min(2*state.ClocksDiffer-time.Since(j.member.State().RecoveredAt), 2*state.ClocksDiffer)):
	case <-ctx.Done():
	}
	for {
		s := j.member.State()
		if lived, by := j.droppedNodesLived(ctx, s); by != nil {
			if j.yield(ctx, *by) {
				return
			}
		} else if !lived {
			j.notifyDropped(ctx, s)
		}
		select {
		case <-aligned.After(droppedInterval):
		case <-ctx.Done():
			return
		}
	}
}

// notifyDropped sends a droppedRequest to each node that is still dropped.
func (j *Joining) notifyDropped(ctx context.Context, s *state.State) {
	for id, n := range s.Dropped {
		if !j.member.Dropped(id) {
			continue // it has rejoined meanwhile
		}
		callCtx, cancel := context.WithTimeout(ctx, j.member.Timing().Lease)
		request := droppedRequest{ID: id, Recovered: s.Recovered, Address: j.member.Address(), At: s.RecoveredAt}
		if err := j.member.CallAddress(callCtx, member.At(n), methodDropped, request, nil); err != nil {
			j.config.Logger.Debug("notify a node that the cluster was recovered without it", "node", n.Name, "error", err)
		}
		cancel()
	}
}

// handleDropped handles a notice from a recovered cluster's primary, and sets this node to rejoin. It ignores
// the notice if this node has already joined after that recovery. It returns an error if this node's cluster
// had a primary during the recovery, or if this node has just started and cannot know yet.
func (j *Joining) handleDropped(r droppedRequest) error {
	if r.ID != j.member.Self() || r.Recovered <= j.member.State().Recovered {
		return nil
	}
	if j.handleLived(livedRequest{At: r.At}).Lived {
		return fmt.Errorf("the cluster kept running while the node at %s was recovered without it", r.Address)
	}
	return j.setDropped(append([]string{r.Address}, j.member.Acquaintances()...))
}

// setDropped writes the rejoin file and marks this node as dropped. The node then stops running, and the
// next Open prepares it to rejoin through the peers.
func (j *Joining) setDropped(peers []string) error {
	if j.member.Removal() != nil {
		return nil
	}
	path := filepath.Join(j.config.DataDir, rejoinFile)
	if err := durable.WriteJSON(path, rejoin{Version: rejoinVersion, Peers: peers}, 0o600); err != nil {
		return fmt.Errorf("prepare to rejoin: %w", err)
	}
	j.member.SetRemoved(member.ErrDropped)
	return nil
}

// endRejoin durably removes the rejoin file. It is called once the data directory belongs to a cluster.
func endRejoin(dataDir string) error {
	if err := durable.Remove(filepath.Join(dataDir, rejoinFile)); err != nil {
		return fmt.Errorf("finish rejoining: %w", err)
	}
	return nil
}

// BeginRejoin prepares a dropped node's data directory for rejoining. It deletes the obsolete Raft state
// and clears the cluster ID, but keeps the promised epoch and the databases. It returns the peers to join
// through: those in the rejoin file and the given ones. If the node was not dropped, it does nothing and
// returns nil.
func BeginRejoin(dataDir string, identity *identity.Identity, known []string) (peers []string, err error) {
	var r rejoin
	if err := durable.ReadJSON(filepath.Join(dataDir, rejoinFile), rejoinVersion, &r); err != nil {
		return nil, fmt.Errorf("rejoin cluster: %w", err)
	}
	if r.Version == 0 { // no rejoin file
		return nil, nil
	}
	if err := os.RemoveAll(filepath.Join(dataDir, "raft")); err != nil {
		return nil, fmt.Errorf("rejoin cluster: %w", err)
	}
	if err := durable.SyncDir(dataDir); err != nil {
		return nil, fmt.Errorf("rejoin cluster: %w", err)
	}
	if err := identity.ClearCluster(); err != nil {
		return nil, fmt.Errorf("rejoin cluster: %w", err)
	}
	for _, peer := range append(r.Peers, known...) {
		if !slices.Contains(peers, peer) {
			peers = append(peers, peer)
		}
	}
	return peers, nil
}
