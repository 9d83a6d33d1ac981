package state

import (
	"slices"
	"time"
)

// Recovery identifies one run of "lsnode recover". The zero value means that no recovery has run.
type Recovery struct {
	// Epoch is the epoch to which "lsnode recover" advanced the cluster.
	Epoch uint64 `json:"epoch,omitempty"`
	// when the recovery ran; zero if it was run by a version that did not record that
	At time.Time `json:"at,omitzero"`
}

// LastRecovery returns the last run of "lsnode recover" in this cluster's history, or the zero value if
// there was none.
func (s *State) LastRecovery() Recovery { return Recovery{Epoch: s.Recovered, At: s.RecoveredAt} }

// DroppedBy reports whether this member should consider itself removed by r, a run of "lsnode recover" on
// another node. lastContact is when this member last heard from its primary, or zero if it has not since
// starting.
//
// The result is false in these cases:
//   - s already includes r or a later recovery.
//   - r was unnecessary: this member's cluster has kept working, and lastContact is within maxInterruption.
//   - r.At and lastContact are both only seconds old, so clock skew hides which came first.
//
// The last two cases require a nonzero r.At.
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

// FromRecovery reports whether a voter's epoch ("promised") probably results from a run of "lsnode recover"
// that a candidate has missed. An election normally raises the epoch by one. A recovery jumps at least to the
// next multiple of a million above the candidate's epoch ("own").
func FromRecovery(promised, own uint64) bool { return promised >= nextStep(own) }

// HasJoined reports whether all the named nodes have joined this cluster at or after the given time.
//
// A name never counts as joined while it is in s.Dropped, the nodes removed by "lsnode recover". A new member
// that reuses the name does not change this.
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
