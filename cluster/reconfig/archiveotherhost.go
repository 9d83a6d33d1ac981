package reconfig

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/member"
)

// otherHostRequest asks the other host whether it can act for the archive voter.
type otherRequest struct {
	ID   string `json:"id,omitempty"`
	Sign bool   `json:"sign,omitempty"` // the host must store the voter's identity and sign its record
}

type otherAnswer struct {
	Lost bool   `json:"lost,omitempty"` // the host can no longer act for the voter
	Mark string `json:"mark,omitempty"` // the signature that the host wrote to the record
}

// handleOtherHost handles an otherHostRequest from the primary.
func (a *ArchiveVoter) answerOther(ctx context.Context, _ string, r otherRequest) (otherAnswer, error) {
	if !r.Sign {
		return otherAnswer{Lost: a.lost(r.ID)}, nil
	}
	if err := a.learn(ctx, r.ID); err != nil {
		return otherAnswer{}, err
	}
	v := a.get(r.ID)
	if v == nil {
		return otherAnswer{}, fmt.Errorf("%w: the archive's voter has changed meanwhile", member.ErrUnreachable)
	}
	mark, err := v.Sign(ctx)
	return otherAnswer{Mark: mark}, err
}

// Answer registers the handler for [member.MethodAbsent].
func (a *ArchiveVoter) Answer() {
	a.member.Server.Handle(member.MethodAbsent, member.Method(a.answerOther))
}
