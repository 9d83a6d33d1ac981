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

// DroppedBy reports whether "lsnode recover", run on another node, has removed this member from the cluster, as
// far as this member alone can judge. lastContact is when this member last heard from its primary, or zero if
// it has not since starting.
//
// The result is true except in these cases:
//   - This member's state already includes that recovery or a later one.
//   - The recovery was unnecessary: this cluster has kept working, and this member has heard from its primary
//     within maxInterruption.
//   - The recovery and the last contact are both only seconds old, so clock skew hides which came first.
//
// The last two exceptions apply only if the time of the recovery is known.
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

// FromRecovery reports whether a voter's epoch is so far ahead of a candidate's that "lsnode recover" has
// probably run in between. An election normally raises the epoch by one, whereas a recovery jumps at least to
// the next multiple of a million. The arguments are the voter's epoch and the candidate's.
func FromRecovery(promised, own uint64) bool { return promised >= nextStep(own) }

// HasJoined reports whether all the named nodes have joined this cluster at or after the given time.
//
// It returns false if any of them was removed by "lsnode recover" and has not returned, even if a different
// member now uses the same name.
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
