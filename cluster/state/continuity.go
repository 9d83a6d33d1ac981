package state

import "time"

const (
	// maxInterruption is the longest time without a primary that still counts as continuous operation. After a
	// longer outage, an operator may reasonably have considered the cluster lost.
	maxInterruption = time.Minute
	// ClocksDiffer is the clock skew that is tolerated when times from two hosts are compared.
	ClocksDiffer = 2 * time.Second
)

// LivedThrough reports whether the cluster has had a primary from the given time until lastContact. Gaps during
// failovers are tolerated up to maxInterruption each. lastContact is this node's last contact with the current
// primary, or zero if there was none since this node started.
//
// To allow for clock skew, the period starts [ClocksDiffer] after the given time. The result is false if
// lastContact is no later than that, or if the retained failover records do not cover the period.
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
			// The time in question falls within this failover, which was short enough to count as continuous
			// operation.
			return true
		}
		if i == 0 {
			// No older failover record exists, so it is unknown since when the previous primary was running.
			return false
		}
		began, until = s.Failovers[i-1].Promoted, end
	}
}
