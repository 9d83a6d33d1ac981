package joining

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/cluster/bootstrapvote"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// aloneFile names an empty file in the data directory. It exists from a bootstrap without peers until a second node
// joins. It distinguishes a mistaken "lsnode run" from the last member of a cluster that has shrunk.
const aloneFile = "alone"

func (j *Joining) alonePath() string { return filepath.Join(j.config.DataDir, aloneFile) }

// checkCluster returns an error that wraps [mux.ErrForeignCluster] if the node at address belongs to another cluster. The
// handshake normally finds that out; this is a second defense.
func (j *Joining) checkCluster(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, j.peerTimeout())
	defer cancel()
	var theirs bootstrapvote.MeetAnswer
	if err := j.member.CallAddress(ctx, address, bootstrapvote.MethodMeet, member.Empty{}, &theirs); err != nil {
		return err
	}
	if j.member.Foreign.Differs(theirs.Cluster) {
		return fmt.Errorf("%w: %w", rpc.ErrUnreachable, j.member.Foreign.Note(theirs.Cluster, address))
	}
	return nil
}

// stopIfMisplaced stops a node that is configured to join a cluster, but has bootstrapped one of its own in this data
// directory and has been its only member ever since. Such a node would stay a second primary. It polls the peers until
// one of them turns out to belong to another cluster, a node joins, or ctx is done.
func (j *Joining) stopIfMisplaced(ctx context.Context) {
	for retry := (backoff.Backoff{Max: 5 * time.Second}); ; {
		if _, err := os.Stat(j.alonePath()); err != nil || len(j.member.Raft.Configuration()) > 1 || len(j.config.Peers) == 0 {
			return
		}
		for _, peer := range j.member.Acquaintances() {
			if err := j.checkCluster(ctx, peer); errors.Is(err, mux.ErrForeignCluster) || errors.Is(err, secure.ErrKeyID) {
				j.member.SetRemoved(j.misplaced("the peer " + peer + " belongs to another cluster"))
				return
			}
		}
		if !retry.Wait(ctx) {
			return
		}
	}
}

// ExplainToken returns the error for a node whose data directory holds another token than the configured one. The
// conflict argument is the error from saving that token, which assumes a rotation.
func (j *Joining) ExplainToken(conflict error) error {
	if _, err := os.Stat(j.alonePath()); err != nil || len(j.config.Peers) == 0 {
		return conflict
	}
	return j.misplaced("the configured token belongs to another cluster")
}

func (j *Joining) misplaced(evidence string) error {
	return fmt.Errorf("join cluster: %w: lsnode run has created cluster %s in %s, and %s; to join that one, move the data "+
		"directory away and add --replace, which sets this host's database files aside; to continue alone, use lsnode run",
		member.ErrNotFresh, j.member.ID(), j.config.DataDir, evidence)
}
