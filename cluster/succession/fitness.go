package succession

import (
	"cmp"

	"github.com/lsnode/lsnode/cluster/promote"
)

const (
	methodQuiet    = "cluster.quiet"    // requests a voter's Fitness and the time since it last granted a renewal
	methodCampaign = "cluster.campaign" // sent by a dead primary's guard process to make a voter start an election
	// sent by a former primary or candidate, or its guard process: nothing can be written in the epoch any more
	MethodFenced = "cluster.fenced"
)

// Fitness describes how suitable a voter is as the next candidate.
type Fitness struct {
	LastIndex uint64 `json:"lastIndex"` // last index of the node's Raft log, which decides whether it can be elected
	Abstains  bool   `json:"abstains"`  // the node declines to be primary or may not be, for example because failover is paused
	Priority  int    `json:"priority"`
	Full      bool   `json:"full,omitempty"` // a disk of the node is full
}

func (f Fitness) merit() promote.Merit { return promote.Merit{Full: f.Full, Priority: f.Priority} }

// compare returns a positive number if f is the better candidate, a negative one if g is, and zero for a
// tie.
func (f Fitness) compare(g Fitness) int {
	if f.Abstains != g.Abstains {
		if f.Abstains {
			return -1
		}
		return 1
	}
	// The length of the Raft log ranks before disk space and priority, because it decides which node can win
	// the election. A winner whose disk is full can transfer leadership afterwards.
	return cmp.Or(cmp.Compare(f.LastIndex, g.LastIndex), f.merit().Compare(g.merit()))
}

// FencedRequest notifies a voter that nothing can be written in Epoch or any lower epoch.
type FencedRequest struct {
	Epoch uint64 `json:"epoch"`
	TermEnd
}
