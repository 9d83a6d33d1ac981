package state

import "time"

const (
	// maxInterruption is the longest outage after which a cluster still counts as having been alive. If it had
	// no primary for longer, an operator was justified in replacing it with "lsnode recover".
	maxInterruption = time.Minute
	// ClocksDiffer is the clock skew that is tolerated when times from two hosts are compared.
	ClocksDiffer = 2 * time.Second
)

// LivedThrough reports whether the cluster is known to have had a primary continuously between two times.
// Failovers of up to maxInterruption each do not count as gaps. The end time is this node's last contact with
// the current primary, or zero if it has had none since starting.
//
// The start time may come from another host's clock, so it is moved forward by [ClocksDiffer]. The result is
// false if that leaves an empty period, or if the failover records do not go back far enough.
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
			// The period being checked starts during this failover, which was short enough not to count as a
			// gap.
			return true
		}
		if i == 0 {
			// The failover records end here, so there is no proof that the cluster had a primary any earlier.
			return false
		}
		began, until = s.Failovers[i-1].Promoted, end
	}
}
