package state

import "slices"

// NameOf returns the name of the node with the given ID. For a removed node, it uses the newest failover record
// that names the node as the old or new primary. It returns "" if the node is unknown.
func (s *State) NameOf(id string) string {
	if n, ok := s.Nodes[id]; ok {
		return n.Name
	}
	for _, f := range slices.Backward(s.Failovers) {
		switch {
		case f.Node == id && f.Name != "":
			return f.Name
		case f.Was == id && f.WasName != "":
			return f.WasName
		}
	}
	return ""
}
