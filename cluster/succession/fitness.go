package succession

import (
	"cmp"

	"github.com/lsnode/lsnode/cluster/promote"
)

const (
	methodQuiet    = "cluster.quiet"    // a voter that doesn't hear the primary to the others
	methodCampaign = "cluster.campaign" // a dead primary's guard to one voter
	MethodFenced   = "cluster.fenced"   // former primary, or its guard, to every voter
)

// Fitness says how fit a voter is to be the next candidate.
type Fitness struct {
	LastIndex uint64 `json:"lastIndex"` // of its Raft log: with an older one than a majority's it can't be elected
	Abstains  bool   `json:"abstains"`  // it does not want to be primary
	Priority  int    `json:"priority"`
	Full      bool   `json:"full,omitempty"` // see [promote.Merit]
}

func (f Fitness) merit() promote.Merit { return promote.Merit{Full: f.Full, Priority: f.Priority} }

// compare tells which is fitter: less than 0 if it is the other one.
func (f Fitness) compare(g Fitness) int {
	if f.Abstains != g.Abstains {
		if f.Abstains {
			return -1
		}
		return 1
	}
	// The Raft log counts first, because it decides who can win. A winner whose disk is full hands over.
	return cmp.Or(cmp.Compare(f.LastIndex, g.LastIndex), f.merit().Compare(g.merit()))
}

// FencedRequest tells a voter that nothing can be written in an epoch or below any more.
type FencedRequest struct {
	Epoch uint64 `json:"epoch"`
	TermEnd
}
