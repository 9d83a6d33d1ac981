package state

import "time"

const (
	// maxInterruption is the longest time that a cluster can be without a primary and still count as working.
	// This matters when "lsnode recover" rebuilds the cluster without some members. If those members still form
	// a working cluster, they ignore the recovery as a mistake.
	maxInterruption = time.Minute
	// ClocksDiffer is the clock skew that is tolerated when times from two hosts are compared.
	ClocksDiffer = 2 * time.Second
)

// LivedThrough reports whether the cluster is known to have had a primary from the first given time until
// lastContact, when this node last heard from the primary. Failovers that took at most maxInterruption do not
// count as interruptions.
//
// The two times can come from different clocks. An interval of [ClocksDiffer] or less therefore yields false.
func (s *State) LivedThrough(at, lastContact time.Time) bool {
	if s.Primary.Since.IsZero() {
		return false
	}
	at = at.Add(ClocksDiffer)
	began, until := s.Primary.Since, lastContact
	for i := len(s.Failovers) - 1; ; i-- {
		switch {
		case !until.After(at):
			return false
		case !began.After(at):
			return true
		case i < 0:
			return false
		}
		f := s.Failovers[i]
		end := f.Stopped
		if end.IsZero() {
			end = f.Contact
		}
		if end.IsZero() || f.Promoted.Sub(end) > maxInterruption {
			return false
		}
		if !end.After(at) {
			// The time in question falls within this failover, which was too short to count as an outage.
			return true
		}
		if i == 0 {
			// This is the oldest failover on record, so nothing is known about the time before it.
			return false
		}
		began, until = s.Failovers[i-1].Promoted, end
	}
}
