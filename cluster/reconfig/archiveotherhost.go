package reconfig

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/member"
)

// otherHostRequest is sent by the primary of a two-host cluster to the other host. It checks that the other
// host can use the archive as the third voter.
type otherHostRequest struct {
	ID string `json:"id,omitempty"`
	// Sign asks the receiving host to make a test write to the archive, to prove that it has access.
	Sign bool `json:"sign,omitempty"`
}

type otherHostResponse struct {
	// Lost is true if the follower cannot use the archive object that simulates the cluster's third voter. For
	// example, the object was deleted, or the follower is configured with a different archive.
	Lost bool `json:"lost,omitempty"`
	// Mark identifies a test write that the follower made to the archive. The primary looks for that write in
	// its own archive, to verify that the two nodes use the same store.
	Mark string `json:"mark,omitempty"`
}

// handleOtherHost answers the primary's check that this host can use the archive object that simulates the
// cluster's third voter.
//
// On request, it makes a test write to the object. By reading that write back, the primary verifies that both
// hosts use the same archive.
func (a *ArchiveVoter) handleOtherHost(ctx context.Context, _ string, r otherHostRequest) (otherHostResponse, error) {
	if !r.Sign {
		return otherHostResponse{Lost: a.lost(r.ID)}, nil
	}
	if err := a.learn(ctx, r.ID); err != nil {
		return otherHostResponse{}, err
	}
	v := a.get(r.ID)
	if v == nil {
		return otherHostResponse{}, fmt.Errorf("%w: the archive voter has changed", member.ErrUnreachable)
	}
	mark, err := v.Sign(ctx)
	return otherHostResponse{Mark: mark}, err
}

// The Answer method registers an RPC handler that lets the primary check this host's access to the archive.
func (a *ArchiveVoter) Answer() {
	a.member.Server.Handle(member.MethodAbsent, member.Method(a.handleOtherHost))
}
