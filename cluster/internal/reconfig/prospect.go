package reconfig

import "slices"

// Prospect tells whether a non-voter is about to become a voter.
type Prospect string

// The prospects of a member. Their values are sent to other nodes.
const (
	// NotDue means that the member gets no vote with the hosts that keep up now.
	NotDue Prospect = "not-due"
	// Due means that the member votes, or gets a vote as soon as it has caught up.
	Due Prospect = "due"
	// Undecided means that the vote depends on other members, and this one has not caught up yet itself. When hosts join
	// together, the last one to catch up thus finds that it is due.
	Undecided Prospect = "undecided"
)

// electorate counts the members as one non-voter sees them. That member itself is not included.
type electorate struct {
	voters int // including a witness and the archive
	// keepers is the number of voters with databases, and ready that of the non-voters with databases that keep up.
	keepers, ready int
	lagging        int  // other non-voters with databases that are in contact
	witnessVotes   bool // a witness is a voter
	tieBreaker     bool // a witness or the archive can become a voter
}

// prospect predicts the decision of [Voters.adjust] about a non-voter.
func (e electorate) prospect(isWitness, keepsUp bool) Prospect {
	due := e.voters > 1 || e.ready > 0 || e.tieBreaker
	if isWitness {
		due = !e.witnessVotes && (e.keepers+e.ready)%2 == 0
	}
	switch {
	case due:
		return Due
	case !keepsUp && e.lagging > 0:
		return Undecided
	}
	return NotDue
}

// Prospect tells whether a member is about to become a voter. keepsUp reports whether a node follows the primary closely.
// [Replicas.CaughtUp] would not do, because under load it holds only for moments.
func (vs *Voters) Prospect(id string, keepsUp func(node string) bool) Prospect {
	s, voters := vs.member.State(), vs.member.Voters()
	node, known := s.Nodes[id]
	switch {
	case !known, node.Nonvoter:
		return NotDue
	case slices.Contains(voters, id):
		return Due
	}
	archive := vs.archive.vote.Status(false)
	e := electorate{voters: len(voters), tieBreaker: archive.Wanted && archive.Err == nil && vs.archive.vote.currentDestination() != ""}
	for other, n := range s.Nodes {
		switch votes := slices.Contains(voters, other); {
		case votes && n.Witness:
			e.witnessVotes = true
		case votes:
			e.keepers++
		case other == id, n.Nonvoter, !vs.keeper.Fresh(other):
		case n.Witness:
			e.tieBreaker = true
		case keepsUp(other):
			e.ready++
		default:
			e.lagging++
		}
	}
	return e.prospect(node.Witness, vs.keeper.Fresh(id) && (node.Witness || keepsUp(id)))
}
