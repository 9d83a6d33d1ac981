package state

import "slices"

// MaxBarred limits [State.Barred]. The oldest entries are dropped first.
const MaxBarred = 1000

// Permanent returns the members that are not ephemeral, sorted by name. Only these members may delay or fail a
// cluster operation.
func (s *State) Permanent() []Node {
	return slices.DeleteFunc(s.Members(), func(n Node) bool { return n.Ephemeral })
}

// IsBarred reports whether an operator has removed the ephemeral replica with the given ID.
func (s *State) IsBarred(id string) bool { return slices.Contains(s.Barred, id) }

// bar records that an ephemeral replica must not rejoin.
func (s *State) bar(id string) {
	s.Barred = append(slices.Clone(s.Barred[max(0, len(s.Barred)-MaxBarred+1):]), id)
}
