package reconfig

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/member"
)

// otherRequest asks the other host whether it can speak for the voter.
type otherRequest struct {
	ID   string `json:"id,omitempty"`
	Sign bool   `json:"sign,omitempty"` // it has to come to know the voter, and to sign its record
}

type otherAnswer struct {
	Lost bool   `json:"lost,omitempty"` // it can't speak for the voter any more
	Mark string `json:"mark,omitempty"` // with which it has signed
}

// answerOther is the other host's side.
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

// Answer sets what this node answers the other host.
func (a *ArchiveVoter) Answer() {
	a.member.Server.Handle(member.MethodAbsent, member.Method(a.answerOther))
}
