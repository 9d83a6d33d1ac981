package state

import "slices"

// Caught returns how many members of a proposed voter set must have all acknowledged commits before the set
// may take effect. Every quorum must contain at least one such member. Without witnesses, a full majority is
// required. The voters argument includes the witnesses.
//
// Do not use the result as the number of replicas that must acknowledge a commit. That takes a majority of
// all voters, and a witness never counts toward it. With fewer, newly added voters could acknowledge a commit
// that a quorum of the previous voters would lose.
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
