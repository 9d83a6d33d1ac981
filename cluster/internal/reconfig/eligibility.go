package reconfig

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// planWitnessVote decides whether the witness, a member without databases, should be a voter. A witness helps
// only if the number of other voters is even. Otherwise it enlarges the quorum without tolerating another
// failure.
//
// planWitnessVote takes the list of members that are about to become voters, and appends the witness if it
// should join them. The "surplus" result is the ID of a witness to demote, or "".
func (vs *Voters) planWitnessVote(members, ready []consensus.Member) (_ []consensus.Member, surplus string) {
	s := vs.member.State()
	keepers := len(ready)
	var votes, waits *consensus.Member
	for i, m := range members {
		n, known := s.Nodes[m.ID]
		switch {
		case m.Voter && n.Witness:
			votes = &members[i]
		case m.Voter:
			keepers++
		case known && n.Witness && vs.keeper.Fresh(m.ID):
			waits = &members[i]
		}
	}
	switch even := keepers%2 == 0; {
	case even && votes == nil && waits != nil:
		return append(slices.Clip(ready), *waits), ""
	case !even && votes != nil:
		return ready, votes.ID
	}
	return ready, ""
}

// awaitEligible checks that a member can safely become a voter. The member must have recently granted the
// primary a lease, and must have every acknowledged commit.
//
// A witness stores no commits, so it could help lagging voters elect a primary that lacks data. For a witness,
// awaitEligible therefore waits until every possible quorum includes an up-to-date node.
func (vs *Voters) awaitEligible(ctx context.Context, id string) error {
	switch {
	case !vs.keeper.Fresh(id):
	case vs.member.State().IsWitness(id):
		voters := append(vs.member.Voters(), id)
		defer vs.Expect(voters)()
		return vs.AwaitCaughtUp(ctx, func() error { return vs.MajorityOf(voters) })
	case vs.copies.CaughtUp(id):
		return nil
	default: // commits were acknowledged since the member was selected
		ctx, cancel := context.WithTimeout(ctx, ExpectAtMost)
		defer cancel()
		for backoff.Sleep(ctx, 2*time.Millisecond) {
			if vs.copies.CaughtUp(id) {
				return nil
			}
		}
	}
	return fmt.Errorf("%w: it is no longer eligible to vote", member.ErrNotCaughtUp)
}
