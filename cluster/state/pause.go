package state

import "time"

// Pause disables automatic failover. While it is set, only the last primary or the target of a switchover may
// be promoted, unless the last primary is no longer a member. States written by older binaries have no pause.
type Pause struct {
	Since time.Time `json:"since"`
	By    string    `json:"by,omitempty"` // name of the node on which the pause was requested
	// Heir is the ID of a switchover's target, which may become primary despite the pause. The next promotion
	// clears it.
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
	// While failover is paused, the role is normally reserved for the last primary. If there was none, or that
	// node has left the cluster, any node may take the role.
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

// clearSwitchoverTarget ends the exception that lets a switchover's target become primary while failover is
// paused. It runs after every promotion, even that of another node.
func (s *State) clearSwitchoverTarget() {
	if s.Paused != nil && s.Paused.Heir != "" {
		paused := *s.Paused
		paused.Heir = ""
		s.Paused = &paused
	}
}
