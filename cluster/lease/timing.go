package lease

import (
	"errors"
	"fmt"
	"time"
)

// Timing is the duration of a lease, with its renewal interval and margin. Nodes need not agree on it: each renewal
// states its duration.
type Timing struct {
	Renewal time.Duration // how often a primary renews. Default 100 ms.
	Lease   time.Duration // L, how long a promise holds. Default 600 ms.
	Margin  time.Duration // how long before the expiry a primary stops writing. Default 100 ms.
}

// Shortened returns the timing to use when a voter granted the given lease in response to a request for
// t.Lease. If the grant is not shorter, that is t. Otherwise it is the granted lease with the margin and
// renewal interval of its level.
func (t Timing) Shortened(lease time.Duration) Timing {
	if lease >= t.Lease {
		return t
	}
	short := LevelOf(lease).Timing()
	if lease < short.Lease { // below the lowest level: keep its proportions
		short.Renewal, short.Margin = lease/6, lease/6
	}
	short.Lease = lease
	return short
}

// ErrTiming is wrapped by the error that [Timing.Validate] returns.
var ErrTiming = errors.New("timings do not fit together")

// Validate returns an error unless a primary can hold a lease with this timing. Two renewals must fit
// before the margin starts, so that one may be lost.
func (t Timing) Validate() error {
	if t.Renewal <= 0 || t.Margin < 0 || t.Lease < t.Margin+2*t.Renewal {
		return fmt.Errorf("%w: lease %v must be at least margin %v and two renewals of %v", ErrTiming, t.Lease, t.Margin,
			t.Renewal)
	}
	return nil
}
