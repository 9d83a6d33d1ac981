package reconfig

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/member"
)

// otherHostRequest asks the other host of a two-host cluster whether it can use the archive voter's record.
type otherHostRequest struct {
	ID   string `json:"id,omitempty"`
	Sign bool   `json:"sign,omitempty"` // the host must prove access by rewriting the archive voter's record
}

type otherHostResponse struct {
	Lost bool   `json:"lost,omitempty"` // the archive voter's record is missing, replaced or not in this host's archive
	Mark string `json:"mark,omitempty"` // ID of the host's write to the record, for the primary to verify
}

// handleOtherHost handles the primary's request on the other host. It either rewrites the archive voter's
// record to prove access, or reports whether this host has lost that record.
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

// Answer registers the handler for [member.MethodAbsent].
func (a *ArchiveVoter) Answer() {
	a.member.Server.Handle(member.MethodAbsent, member.Method(a.handleOtherHost))
}
