package state

import (
	"slices"
	"time"
)

// Recovery identifies one run of "lsnode recover". The zero value means that there was none.
type Recovery struct {
	Epoch uint64    `json:"epoch,omitempty"` // the value to which the recovery set the epoch counter
	At    time.Time `json:"at,omitzero"`     // zero if an earlier version did the recovery
}

// LastRecovery returns the recovery from which this cluster continues.
func (s *State) LastRecovery() Recovery { return Recovery{Epoch: s.Recovered, At: s.RecoveredAt} }

// DroppedBy reports whether a recovery on another node has replaced this cluster, as far as one member can
// judge. lastContact is that member's last contact with the primary, or zero if it has had none since it
// started.
//
// A cluster is not replaced by a recovery that it continues from, nor by one during which it kept a
// primary. For the first seconds after a recovery, clock skew hides which came first, so any recent contact
// counts.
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

// FromRecovery reports whether a voter's promised epoch comes from a recovery that the candidate has
// missed. The own argument is the candidate's epoch. Elections raise the epoch by one, whereas a recovery
// jumps past the next multiple of epochStep.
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
