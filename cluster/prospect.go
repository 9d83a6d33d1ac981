package cluster

import "github.com/lsnode/lsnode/cluster/internal/reconfig"

// Prospect tells whether a member is about to become a voter.
type Prospect = reconfig.Prospect

// The values of a [Prospect].
const (
	VoteNotDue    = reconfig.NotDue
	VoteDue       = reconfig.Due
	VoteUndecided = reconfig.Undecided
)

// Prospect tells whether the member with the given ID is about to become a voter. keepsUp reports whether a node follows
// the primary closely. Prospect fails unless this node is the primary.
func (c *Cluster) Prospect(id string, keepsUp func(node string) bool) (Prospect, error) {
	t, err := c.currentTerm()
	if err != nil {
		return "", err
	}
	return t.voters.Prospect(id, keepsUp), nil
}
