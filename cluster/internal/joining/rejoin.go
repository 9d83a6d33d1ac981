package joining

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// rejoinFile names a file in the data directory. The file records that this node must join the cluster again
// with its existing databases, after "lsnode recover" has separated it from the other nodes, or after it has
// left or expired as an ephemeral replica. It is written before the Raft state is discarded, and removed after
// the node has rejoined.
const (
	rejoinFile    = "rejoin.json"
	rejoinVersion = 1
)

type rejoin struct {
	Version int      `json:"version"`
	Peers   []string `json:"peers"`
	// Cluster is the ID of the only cluster that the node may rejoin. Older versions set it only on an ephemeral replica.
	Cluster string `json:"cluster,omitempty"`
	// TakenID is set by an ephemeral replica that must replace its ID, because another process uses it.
	TakenID string `json:"takenID,omitempty"`
}

func saveRejoin(dataDir string, r rejoin) error {
	r.Version = rejoinVersion
	if err := durable.WriteJSON(filepath.Join(dataDir, rejoinFile), r, 0o600); err != nil {
		return fmt.Errorf("prepare to rejoin: %w", err)
	}
	return nil
}

// loadRejoin returns the zero value if the node does not have to rejoin.
func loadRejoin(dataDir string) (r rejoin, err error) {
	if err := durable.ReadJSON(filepath.Join(dataDir, rejoinFile), rejoinVersion, &r); err != nil {
		return r, fmt.Errorf("rejoin cluster: %w", err)
	}
	return r, nil
}

// droppedInterval is how often a primary asks the members that "lsnode recover" removed to rejoin. It is short
// because, until they are told, they could elect a primary of their own.
const droppedInterval = 2 * time.Second

// droppedRequest notifies a node that "lsnode recover" has rebuilt the cluster without it.
type droppedRequest struct {
	ID string `json:"id"`
	// Recovered is the epoch that "lsnode recover" set when it rebuilt the cluster.
	Recovered uint64 `json:"recovered"`
	// Address is the sender's address, through which the receiver can join again.
	Address string `json:"address"`
	// At is the time at which "lsnode recover" ran. Older versions omit it.
	At time.Time `json:"at,omitzero"`
}

// "lsnode recover" continues a cluster on one node and removes all other members. TellDropped reunites them,
// and runs on the primary until ctx is done. Normally it periodically invites the removed nodes to join this
// node.
//
// If the removed nodes have kept working on their own, the recovery was a mistake. TellDropped then tries to
// make this node join them instead, and returns on success. Conversely, it makes this node rejoin if its own
// cluster was replaced; see checkSilentVoters.
func (j *Joining) TellDropped(ctx context.Context) {
	// The loop below asks the removed members whether they have had a primary since "lsnode recover" ran. To
	// allow for clock skew, they disregard the first seconds after the recovery. Sleep through those seconds,
	// or even a working cluster would appear to be down.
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
		j.checkSilentVoters(ctx, s)
		select {
		case <-coalesce.After(droppedInterval):
		case <-ctx.Done():
			return
		}
	}
}

// notifyDropped sends a request to rejoin to each node that "lsnode recover" removed and that has not returned
// yet.
func (j *Joining) notifyDropped(ctx context.Context, s *state.State) {
	for id, n := range s.Dropped {
		if !j.member.Dropped(id) {
			// The node has rejoined since s was read.
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, j.member.Timing().Lease)
		request := droppedRequest{ID: id, Recovered: s.Recovered, Address: j.member.Address(), At: s.RecoveredAt}
		if err := j.member.CallAddress(callCtx, member.At(n), methodDropped, request, nil); err != nil {
			j.config.Logger.Debug("notify a node that the cluster was recovered without it", "node", n.Name, "error", err)
		}
		cancel()
	}
}

// handleDropped handles a notice from the primary of a cluster that "lsnode recover" rebuilt without this node.
// It arranges for this node to stop and join that cluster. It ignores the notice if this node has already
// joined.
//
// It returns an error if this node's current cluster may still be working, because the recovery would then be a
// mistake.
func (j *Joining) handleDropped(r droppedRequest) error {
	if r.ID != j.member.Self() || r.Recovered <= j.member.State().Recovered {
		return nil
	}
	if j.handleLived(livedRequest{At: r.At}).Lived {
		return fmt.Errorf("the cluster kept running while the node at %s was recovered without it", r.Address)
	}
	return j.setDropped(append([]string{r.Address}, j.member.Acquaintances()...))
}

// setDropped makes this node leave its cluster in order to join again through the given peers. It saves the
// peers in the data directory and signals the node to stop with [member.ErrDropped]. The node joins when it
// starts again. If the node is already leaving for any reason, setDropped does nothing.
func (j *Joining) setDropped(peers []string) error {
	if j.member.Removal() != nil {
		return nil
	}
	if err := saveRejoin(j.config.DataDir, rejoin{Peers: peers, Cluster: j.member.ID()}); err != nil {
		return err
	}
	j.member.SetRemoved(member.ErrDropped)
	return nil
}

// endRejoin durably removes the file that marks this node as having to rejoin. It is called once the data
// directory belongs to a cluster.
func endRejoin(dataDir string) error {
	if err := durable.Remove(filepath.Join(dataDir, rejoinFile)); err != nil {
		return fmt.Errorf("finish rejoining: %w", err)
	}
	return nil
}

// BeginRejoin resets the data directory of a node that has to rejoin (see rejoinFile), and
// returns the peers to contact. For any other node, it does nothing and returns nil.
//
// It deletes the Raft state and the cluster ID. It keeps the databases and the highest epoch that the node has
// accepted.
func BeginRejoin(dataDir string, identity *identity.Identity, known []string) (peers []string, err error) {
	r, err := loadRejoin(dataDir)
	if err != nil || r.Version == 0 { // version 0: no rejoin file
		return nil, err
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
	if r.TakenID == identity.Node() {
		if err := identity.Renew(); err != nil {
			return nil, fmt.Errorf("rejoin cluster: %w", err)
		}
	}
	for _, peer := range append(r.Peers, known...) {
		if !slices.Contains(peers, peer) {
			peers = append(peers, peer)
		}
	}
	return peers, nil
}
