package state

import "time"

// Pause disables automatic failover. While it is set, only the last primary or the target of a switchover may
// be promoted, unless the last primary is no longer a member. States written by older binaries have no pause.
type Pause struct {
	Since time.Time `json:"since"`
	By    string    `json:"by,omitempty"` // name of the node on which the pause was requested
	// Heir is the ID of a switchover's target, which may become primary even while automatic failover is
	// paused. The next promotion clears it.
	Heir string `json:"heir,omitempty"`
}

// SetPause pauses or resumes automatic failover. Older binaries do not accept this command, so upgrade all
// nodes before pausing.
type SetPause struct {
	Pause *Pause `json:"pause,omitempty"` // nil resumes failover
}

// MayBePrimary reports whether the given node may be promoted. It is always true unless automatic failover is
// paused.
func (s *State) MayBePrimary(node string) bool {
	p := s.Paused
	if p == nil || node == p.Heir || node == s.Primary.Node {
		return true
	}
	// While failover is paused, other nodes may become primary only if the previous primary is no longer a
	// member, or never existed.
	_, isMember := s.Nodes[s.Primary.Node]
	return !isMember
}

func (s *State) setPause(c SetPause) error {
	s.Paused = nil
	if c.Pause != nil {
		paused := *c.Pause
		s.Paused = &paused
	}
	return nil
}

// clearSwitchoverTarget revokes the permission of a switchover's target to become primary while failover is
// paused. The permission lasts only until the next promotion, whichever node wins.
func (s *State) clearSwitchoverTarget() {
	if s.Paused != nil && s.Paused.Heir != "" {
		paused := *s.Paused
		paused.Heir = ""
		s.Paused = &paused
	}
}
