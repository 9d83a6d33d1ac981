package state

import "time"

// A Pause disables automatic failover: only the last primary or the target of a switchover may be promoted. The
// restriction does not apply once the last primary has left the cluster.
type Pause struct {
	Since time.Time `json:"since"`
	By    string    `json:"by,omitempty"` // name of the node on which the pause was requested
	// Heir is the ID of a switchover's target, which may become primary even while automatic failover is
	// paused. The next promotion clears it.
	Heir string `json:"heir,omitempty"`
}

// SetPause pauses or resumes automatic failover.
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
	// Failover is paused, which reserves the role for the last primary or a switchover's target. This node is
	// neither. Allow its promotion only if the last primary has left the cluster, or if there never was a
	// primary.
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

// While failover is paused, a switchover's target has special permission to become primary.
// clearSwitchoverTarget revokes that permission. Every promotion calls it, whichever node wins.
func (s *State) clearSwitchoverTarget() {
	if s.Paused != nil && s.Paused.Heir != "" {
		paused := *s.Paused
		paused.Heir = ""
		s.Paused = &paused
	}
}
