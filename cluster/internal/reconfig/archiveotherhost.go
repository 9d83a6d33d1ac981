package reconfig

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/member"
)

// A two-host cluster emulates a third voter, whose state is stored in the archive. The primary sends an
// otherHostRequest to ask whether the follower can access that state.
type otherHostRequest struct {
	ID string `json:"id,omitempty"`
	// The Sign field asks the follower to write a random ID to the archive. The primary reads the ID back, to
	// verify that both hosts use the same archive.
	Sign bool `json:"sign,omitempty"`
}

type otherHostResponse struct {
	// The Lost field is true if the follower cannot use the archive voter's record, the object that holds the
	// third voter's state. For example, the record was deleted, or the follower is configured with a different
	// archive.
	Lost bool `json:"lost,omitempty"`
	// Mark identifies a test write that the follower made to the archive. The primary looks for that write in
	// its own archive, to verify that the two nodes use the same store.
	Mark string `json:"mark,omitempty"`
}

// A two-host cluster emulates a third voter, whose state is stored in the archive. handleOtherHost tells the
// primary whether this host can access that state.
//
// The request's Sign field asks for a test write. The primary reads that write back to verify that both hosts
// use the same archive.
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
