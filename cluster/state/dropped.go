package state

import (
	"slices"
	"time"
)

// Recovery identifies one run of "lsnode recover". The zero value means that no recovery has run.
type Recovery struct {
	Epoch uint64 `json:"epoch,omitempty"` // the value to which the recovery set the epoch counter
	// when the recovery ran; zero if it was run by a version that did not record that
	At time.Time `json:"at,omitzero"`
}

// LastRecovery returns the last run of "lsnode recover" in this cluster's history, or the zero value if
// there was none.
func (s *State) LastRecovery() Recovery { return Recovery{Epoch: s.Recovered, At: s.RecoveredAt} }

// DroppedBy reports whether recovery r, a run of "lsnode recover" on another node, has replaced this cluster,
// as far as this member can judge. lastContact is this member's last contact with the primary, or zero if it
// has had none since it started. The first matching rule decides:
//
//   - False if this cluster already continues from r, or from a recovery with a higher epoch.
//   - True if the time of r is unknown.
//   - False if r and the last contact are both only seconds old, because clock skew hides which came first.
//   - False if the cluster has kept working since r ([State.LivedThrough]) and the last contact is recent
//     (within maxInterruption).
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

// FromRecovery reports whether a candidate appears to have missed a recovery from quorum loss. The first
// argument is the highest epoch that a voter has accepted, and the second is the candidate's epoch. An election
// normally raises the epoch by one, whereas a recovery jumps to the next multiple of epochStep or beyond.
func FromRecovery(promised, own uint64) bool { return promised >= nextStep(own) }

// HasJoined reports whether each of the named nodes is a member that joined at or after the given time. It
// returns false if one of the names also belongs to a node that "lsnode recover" removed. That node may still
// be running elsewhere.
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
