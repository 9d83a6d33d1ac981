package joining

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/mux"
)

// reannounceInterval is how often an ephemeral replica without a leader announces itself, in case it has expired.
const reannounceInterval = 10 * time.Second

// PrepareReturn makes this ephemeral replica, which is no longer a member, join again at its next start. Its Raft
// state is then discarded, because the cluster may have been recovered or restored in the meantime.
func (j *Joining) PrepareReturn() error {
	return saveRejoin(j.config.DataDir, rejoin{Peers: j.returnPeers(), Cluster: j.member.ID()})
}

// returnPeers returns the addresses through which this ephemeral replica joins again.
func (j *Joining) returnPeers() []string {
	// The other read replicas may be gone by then, and their addresses would pile up from one return to the next.
	var peers []string
	for _, id := range j.member.VotingHosts() {
		if address := j.member.HostPort(id); address != "" && id != j.member.Self() {
			peers = append(peers, mux.At(id, address))
		}
	}
	if len(peers) == 0 {
		peers = j.member.Acquaintances()
	}
	return peers
}

// yieldIdentity returns the reason for this node to stop, given the error twin, which says that another process
// has its ID. An ephemeral replica first arranges to join with a new ID, because autoscalers start many from one image.
// Its ID carries no vote and no acknowledged commit.
func (j *Joining) yieldIdentity(twin error) error {
	if !j.config.Node.Ephemeral || j.member.IsVoter(j.member.Self()) {
		return twin
	}
	r, err := loadRejoin(j.config.DataDir)
	if err == nil {
		if r.Version == 0 {
			r = rejoin{Peers: j.returnPeers(), Cluster: j.member.ID()}
		}
		r.TakenID = j.member.Self()
		err = saveRejoin(j.config.DataDir, r)
	}
	if err != nil {
		return errors.Join(twin, err)
	}
	return clonedError{}
}

// clonedError ends the run of an ephemeral replica that needs a new ID. It matches [member.ErrDropped], on which
// callers reopen the node.
type clonedError struct{}

func (clonedError) Error() string {
	return "another ephemeral replica has this node's ID, so this one takes a new ID"
}
func (clonedError) Unwrap() []error { return []error{member.ErrTwin, member.ErrDropped} }

// expiredError ends the run of an ephemeral replica that has expired. It matches [member.ErrDropped], on which
// callers reopen the node.
type expiredError struct{}

func (expiredError) Error() string   { return member.ErrExpired.Error() }
func (expiredError) Unwrap() []error { return []error{member.ErrExpired, member.ErrDropped} }

// checkReturn runs on the leader. It returns [member.ErrRemoved] if a node that was a member before must not join
// again: an operator has removed it, or its databases belong to another cluster.
func (j *Joining) checkReturn(r nodeRequest) error {
	switch {
	case j.member.State().IsBarred(r.Node.ID):
		return fmt.Errorf("%w by an operator; to join again, start it with an empty data directory", member.ErrRemoved)
	case r.Cluster != "" && r.Cluster != j.member.ID():
		return fmt.Errorf("%w %s, and this is cluster %s; to join this one, start it with an empty data directory",
			member.ErrRemoved, r.Cluster, j.member.ID())
	}
	return nil
}

// rejectStranger runs on the leader. It returns the response to an announcement from a node that is not a member:
// [member.ErrExpired] if the node should join again, and otherwise [member.ErrRemoved].
func (j *Joining) rejectStranger(ctx context.Context, r nodeRequest) error {
	if !r.Node.Ephemeral {
		return member.ErrRemoved
	}
	if err := j.checkReturn(r); err != nil {
		return err
	}
	// If this cluster is the result of a mistaken "lsnode recover", the replica belongs to the original one.
	if lived, _ := j.droppedNodesLived(ctx, j.member.State()); lived {
		return member.ErrNoPrimary
	}
	return member.ErrExpired
}
