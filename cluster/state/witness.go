package state

import "slices"

// The Caught function returns how many voters must have all acknowledged commits before a new set of voters may
// take effect. With that many, every quorum includes an up-to-date node. The first argument counts all voters,
// including witnesses.
//
// The result can be less than a majority, so do not use it to acknowledge commits. A commit must be on a
// majority of all voters to survive later changes of voters.
func Caught(voters, witnesses int) int {
	if witnesses == 0 {
		return voters/2 + 1
	}
	return voters - voters/2
}

// IsWitness reports whether a member is a witness, which votes but stores no databases.
func (s *State) IsWitness(id string) bool { return s.Nodes[id].Witness }

// Keepers returns the given node IDs without those of witnesses. If there is no witness among them, it
// returns the same slice.
func (s *State) Keepers(ids []string) []string {
	if !slices.ContainsFunc(ids, s.IsWitness) {
		return ids
	}
	return slices.DeleteFunc(slices.Clone(ids), s.IsWitness)
}
