package state

import "time"

const (
	// maxInterruption is the longest time without a primary that still counts as continuous operation. After a
	// longer outage, an operator may reasonably have given the cluster up.
	maxInterruption = time.Minute
	// ClocksDiffer is the clock skew that is tolerated when times from two hosts are compared.
	ClocksDiffer = 2 * time.Second
)

// LivedThrough reports whether the cluster has had a primary from the given time until lastContact, apart
// from failovers no longer than maxInterruption. lastContact is the last contact with the current primary,
// or zero if there was none since this node started. The result is false if lastContact is not clearly
// after the given time, or if the retained failover records do not reach back far enough.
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
			return true // the given time falls within a short failover
		}
		if i == 0 {
			return false // earlier records are not retained
		}
		began, until = s.Failovers[i-1].Promoted, end
	}
}
