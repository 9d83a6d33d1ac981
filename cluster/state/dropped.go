package state

import (
	"slices"
	"time"
)

// Recovery identifies one run of "lsnode recover". The zero value means that there was none.
type Recovery struct {
	Epoch uint64 `json:"epoch,omitempty"` // the value to which the recovery set the epoch counter
	// when the recovery ran; zero if it was run by a version that did not record that
	At time.Time `json:"at,omitzero"`
}

// LastRecovery returns the last run of "lsnode recover" in this cluster's history, or the zero value if
// there was none.
func (s *State) LastRecovery() Recovery { return Recovery{Epoch: s.Recovered, At: s.RecoveredAt} }

// DroppedBy reports whether recovery r, run on another node, has replaced this cluster, as far as one member
// can judge. lastContact is that member's last contact with the primary, or zero if it has had none since it
// started. The first matching rule decides:
//
//   - False if this cluster's own last recovery is r or a later one.
//   - True if r has no time.
//   - False if r and the last contact are both only seconds old, because clock skew hides which came first.
//   - False if the cluster kept a primary from r until less than maxInterruption ago.
//   - True otherwise.
func (s *State) DroppedBy(r Recovery, lastContact, now time.Time) bool {
	switch {
	case r.Epoch <= s.Recovered:
		return false
	case r.At.IsZero():
		return true
	case now.Sub(lastContact) < 2*ClocksDiffer && now.Sub(r.At) < 2*ClocksDiffer:
		return false
	}
	return now.Sub(lastContact) >= maxInterruption || !s.LivedThrough(r.At, lastContact)
}

// FromRecovery reports whether the epoch that a voter has promised must come from a quorum-loss recovery that
// the candidate has missed. The own argument is the candidate's epoch. Elections raise the epoch by one,
// whereas a recovery jumps to the next multiple of epochStep or beyond.
func FromRecovery(promised, own uint64) bool { return promised >= nextStep(own) }

// HasJoined reports whether each of the named nodes is a member that joined at or after the given time. It
// returns false if a node that a recovery dropped has one of the names, because that node may still be
// running elsewhere.
func (s *State) HasJoined(names []string, since time.Time) bool {
	for _, n := range s.Dropped {
		if slices.Contains(names, n.Name) {
			return false
		}
	}
	return !slices.ContainsFunc(names, func(name string) bool {
		n, ok := s.Named(name)
		return !ok || n.Joined.Before(since)
	})
}
