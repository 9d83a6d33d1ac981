package reconfig

import (
	"context"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/cluster/consensus"
	"github.com/lsnode/lsnode/cluster/member"
)

// planWitnessVote decides whether the witness, a member without databases, should vote. The witness should vote
// only if the number of other voters is even. Adding it to an odd number would enlarge the quorum without
// tolerating another failure.
//
// The ready argument lists the members that are about to become voters. planWitnessVote returns that list, with
// the witness appended if it should be added. The second result is the ID of a witness that should stop voting,
// or "".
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

// awaitEligible returns nil if a member can become a voter. The member must have recently accepted a renewal of
// the primary's lease, and must have every acknowledged commit.
//
// A witness stores no commits. For a witness, awaitEligible waits until enough of the existing voters have
// every acknowledged commit. Without that wait, a lagging voter and the witness could form a quorum that lacks
// commits.
func (vs *Voters) awaitEligible(ctx context.Context, id string) error {
	switch {
	case !vs.keeper.Fresh(id):
	case vs.member.State().IsWitness(id):
		voters := append(vs.member.Voters(), id)
		defer vs.Expect(voters)()
		return vs.AwaitCaughtUp(ctx, func() error { return vs.MajorityOf(voters) })
	case vs.copies.CaughtUp(id):
		return nil
	}
	return fmt.Errorf("%w: it is no longer eligible to vote", member.ErrNotCaughtUp)
}
