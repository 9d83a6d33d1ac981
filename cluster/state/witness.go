package state

import "slices"

// The Caught function returns how many voters must be up to date before a new set of voters may take effect.
// With that many, every quorum includes an up-to-date node. The count of voters passed in includes the
// witnesses.
//
// Do not use the result to acknowledge commits. It can be less than a majority, and a commit needs a majority
// to survive later changes of voters.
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
