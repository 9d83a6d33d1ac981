package lease

import (
	"errors"
	"fmt"
	"time"
)

// Timing is the duration of a lease, with its renewal interval and safety margin. Nodes need not agree on the
// timing, because each renewal states the duration that it requests.
type Timing struct {
	Renewal time.Duration // how often a primary renews its lease; 100 ms at LevelLAN
	Lease   time.Duration // how long a voter supports no other candidate after a renewal; 600 ms at LevelLAN
	Margin  time.Duration // how long before the expiry a primary stops writing; 100 ms at LevelLAN
}

// Shortened returns t scaled down to the given lease duration, with a renewal interval and safety margin to
// match. If that duration is not shorter than t.Lease, it returns t unchanged.
func (t Timing) Shortened(lease time.Duration) Timing {
	if lease >= t.Lease {
		return t
	}
	short := LevelOf(lease).Timing()
	// The lease is shorter than the shortest preset, LevelLAN. Keep that preset's proportions: the renewal
	// interval and the margin are each a sixth of the lease.
	if lease < short.Lease {
		short.Renewal, short.Margin = lease/6, lease/6
	}
	short.Lease = lease
	return short
}

// ErrTiming is wrapped by the error that [Timing.Validate] returns.
var ErrTiming = errors.New("inconsistent timing settings")

// Validate returns an error unless a primary can hold a lease with this timing. The lease duration minus the
// safety margin must cover two renewal intervals, so that the lease survives one lost renewal.
func (t Timing) Validate() error {
	if t.Renewal <= 0 || t.Margin < 0 || t.Lease < t.Margin+2*t.Renewal {
		return fmt.Errorf("%w: lease %v must be at least margin %v plus two renewals of %v", ErrTiming, t.Lease, t.Margin,
			t.Renewal)
	}
	return nil
}
