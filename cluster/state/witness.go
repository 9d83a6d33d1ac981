package state

import "slices"

// Caught returns how many nodes of a proposed voter set must be caught up before the set may take effect. A
// node is caught up if it has every acknowledged commit. The result ensures that every quorum contains at least
// one such node. Without witnesses, the result is a majority. The voters argument includes the witnesses.
//
// Do not use the result as the number of replicas that must acknowledge a commit. That takes a majority of all
// voters, and a witness never counts toward it. If fewer acknowledgements sufficed, they could all come from
// newly added voters, and a quorum of the previous voters could lose the commit.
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
