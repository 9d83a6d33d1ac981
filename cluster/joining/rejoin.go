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

// rejoinFile names a file in the data directory. The file records that this node must join the cluster again
// with its existing databases, after "lsnode recover" has separated it from the other nodes. It is written
// before the Raft state is discarded, and removed after the node has rejoined.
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

// TellDropped reunites the nodes after "lsnode recover" has rebuilt the cluster from one of them. It runs on
// the rebuilt cluster's primary until ctx is done, and periodically invites the nodes that were left out to
// join.
//
// If those nodes kept working as a cluster, the recovery was a mistake. TellDropped then tries to move this
// node back to their cluster instead, and returns once that move is arranged.
func (j *Joining) TellDropped(ctx context.Context) {
	// The loop below asks the former members whether their cluster kept working after "lsnode recover" ran
	// here. Their clocks may differ from this host's, so they cannot tell for the first few seconds. If the
	// command has only just run, wait out that period.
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

// notifyDropped invites former members to join the cluster again, after "lsnode recover" has rebuilt it without
// them. It skips nodes that have already rejoined.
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

// handleDropped handles an invitation from a new cluster that "lsnode recover" created without this node. It
// arranges for this node to leave its old cluster and join the new one. An invitation that arrives after the
// move is ignored.
//
// If the old cluster kept working, the recovery was a mistake, and handleDropped refuses with an error. It also
// refuses if this node has just started and cannot tell yet.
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
	path := filepath.Join(j.config.DataDir, rejoinFile)
	if err := durable.WriteJSON(path, rejoin{Version: rejoinVersion, Peers: peers}, 0o600); err != nil {
		return fmt.Errorf("prepare to rejoin: %w", err)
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

// BeginRejoin prepares the data directory of a node that must join again after "lsnode recover". It deletes the
// obsolete Raft state and clears the cluster ID, but keeps the promised epoch and the databases. It returns the
// peers to join through: those saved in rejoin.json, followed by the given ones. If there is no rejoin.json, it
// does nothing and returns nil.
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
