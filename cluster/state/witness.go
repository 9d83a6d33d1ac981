package state

import "slices"

// Caught returns how many voters must have every acknowledged commit before a new set of voters may take
// effect. With that many, every quorum includes a node that has those commits. The count of voters includes the
// witnesses, which vote but store no data.
//
// Do not use the result to decide when a commit is safe. A commit must be on a majority of all voters, and
// witnesses cannot help with that. A smaller group could consist of newly added voters only. The previous
// voters could then elect a primary that lacks the commit.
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
