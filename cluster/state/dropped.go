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

// DroppedBy reports whether this member should consider its cluster replaced, given that "lsnode recover" was
// run on another node. The argument r describes that recovery. lastContact is this member's last contact with
// the primary, or zero if it has had none since starting.
//
// The recovery normally wins. It is ignored in three cases:
//   - This cluster has already been through the same recovery or a later one.
//   - The recovery was unnecessary: this cluster has had a primary ever since, and this member heard from it
//     within maxInterruption.
//   - The recovery and the last contact are both only seconds old, so clock skew hides which came first.
//
// The last two cases apply only if the time of the recovery is known.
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

// HasJoined reports whether all the named nodes have joined this cluster at or after the given time. A name
// does not count if "lsnode recover" removed a node with that name. The current member could then be a
// namesake, while the removed node still runs elsewhere.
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
