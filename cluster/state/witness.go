package state

import (
	"slices"

	"github.com/lsnode/lsnode/cluster/majority"
)

// The Caught function returns how many voters must have caught up on replication before a new set of voters may
// take effect. The number is large enough that every quorum includes a caught-up node. The first argument
// counts all voters, including witnesses, which store no data.
//
// Do not use the result to acknowledge commits. It can be just half of the voters, and a commit needs a
// majority to survive later changes of voters.
func Caught(voters, witnesses int) int {
	if witnesses == 0 {
		return majority.Of(voters).Size()
	}
	return majority.Of(voters).Blocking()
}

// IsWitness reports whether a member is a witness, which votes but stores no databases.
func (s *State) IsWitness(id string) bool { return s.Nodes[id].Witness }

// Keepers filters a list of node IDs down to the nodes that store databases. It omits witnesses, which only
// vote. If there is nothing to omit, it returns the same slice.
func (s *State) Keepers(ids []string) []string {
	if !slices.ContainsFunc(ids, s.IsWitness) {
		return ids
	}
	return slices.DeleteFunc(slices.Clone(ids), s.IsWitness)
}
