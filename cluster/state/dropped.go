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
//   - This state already includes the recovery or a later one.
//   - The recovery was unnecessary. This member's cluster kept working, and its primary was heard within the
//     last maxInterruption.
//   - The recovery and the last contact both happened seconds ago. Clock skew then hides which came first.
//
// The last two cases apply only if the recovery's time, r.At, is set.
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

// FromRecovery reports whether a candidate for primary has probably missed a run of "lsnode recover". The first
// argument is a voter's epoch, and the second is the candidate's. An election normally raises the epoch by one,
// but a recovery skips at least to the next multiple of a million.
func FromRecovery(promised, own uint64) bool { return promised >= nextStep(own) }

// HasJoined reports whether all the named nodes have joined this cluster at or after the given time.
//
// A node that "lsnode recover" removed stays in s.Dropped until it rejoins with the same ID. Until then, its
// name does not count as joined, even if a different node joins under that name.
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
