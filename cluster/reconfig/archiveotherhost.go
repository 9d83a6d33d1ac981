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
	// Sign asks the receiver to prove its access to the archive, by rewriting the object that holds the
	// archive's state as a voter.
	Sign bool `json:"sign,omitempty"`
}

type otherHostResponse struct {
	// Lost is set if the responding host cannot use the archive as a voter. The object that holds the voter's
	// state is missing, was replaced, or is in a different archive.
	Lost bool `json:"lost,omitempty"`
	// Mark identifies the test write that the responding host made to the archive. The primary reads it back to
	// verify that both hosts use the same archive.
	Mark string `json:"mark,omitempty"`
}

// handleOtherHost responds when the primary checks whether this host can use the archive as the third voter. If
// r.Sign is set, it rewrites the object that holds the voter's state, so that the primary can read the write
// back. Otherwise it reports whether this host has found that object missing or unusable.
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

// Answer registers the handler for [member.MethodAbsent], the RPC with which the primary checks that this host
// can use the archive as a voter.
func (a *ArchiveVoter) Answer() {
	a.member.Server.Handle(member.MethodAbsent, member.Method(a.handleOtherHost))
}
