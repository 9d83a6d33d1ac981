package lease

import (
	"errors"
	"fmt"
	"time"
)

// Timing is the duration of a lease, with its renewal interval and margin. Nodes need not agree on it: each renewal
// states its duration.
type Timing struct {
	Renewal time.Duration // how often a primary renews its lease; 100 ms at LevelLAN
	Lease   time.Duration // how long a voter supports no other candidate after a renewal; 600 ms at LevelLAN
	Margin  time.Duration // how long before the expiry a primary stops writing; 100 ms at LevelLAN
}

// Shortened returns the timing to use when the primary requested t.Lease and a voter granted the given
// lease duration. It returns t if the grant is not shorter. Otherwise it returns the granted duration, with
// a margin and renewal interval that suit that duration.
func (t Timing) Shortened(lease time.Duration) Timing {
	if lease >= t.Lease {
		return t
	}
	short := LevelOf(lease).Timing()
	if lease < short.Lease { // Shorter than LevelLAN's lease: use a sixth of the lease for both values, as LevelLAN does.
		short.Renewal, short.Margin = lease/6, lease/6
	}
	short.Lease = lease
	return short
}

// ErrTiming is wrapped by the error that [Timing.Validate] returns.
var ErrTiming = errors.New("inconsistent timing settings")

// Validate returns an error unless a primary can hold a lease with this timing. Two renewals must fit
// before the margin starts, so that one may be lost.
func (t Timing) Validate() error {
	if t.Renewal <= 0 || t.Margin < 0 || t.Lease < t.Margin+2*t.Renewal {
		return fmt.Errorf("%w: lease %v must be at least margin %v plus two renewals of %v", ErrTiming, t.Lease, t.Margin,
			t.Renewal)
	}
	return nil
}
