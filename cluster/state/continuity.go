package state

import "time"

const (
	// maxInterruption is the longest time that a cluster can be without a primary and still count as working.
	// "lsnode recover" on one host removes all other members. If their cluster kept working, they treat the
	// removal as a mistake and carry on.
	maxInterruption = time.Minute
	// ClocksDiffer is the clock skew that is tolerated when times from two hosts are compared.
	ClocksDiffer = 2 * time.Second
)

// LivedThrough reports whether the cluster is known to have had a primary throughout the interval [at,
// lastContact]. Failovers that took at most maxInterruption do not count as interruptions.
//
// lastContact is when this node last heard from the primary. The two times can come from different clocks, so
// the result is false unless the interval is longer than [ClocksDiffer].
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
