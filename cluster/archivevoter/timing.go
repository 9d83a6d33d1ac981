package archivevoter

import (
	"cmp"
	"time"
)

// Timing sets the duration and renewal interval of a lease claim in the archive. All hosts must use the
// same values. The values are longer than for a lease granted by other hosts, because requests to a store
// are slower.
type Timing struct {
	Renewal time.Duration // interval between renewals. Default 3 s.
	Lease   time.Duration // how long a claim blocks the other host. Default 10 s.
	Margin  time.Duration // how long before the claim expires the primary stops relying on it. Default 1 s.
	Request time.Duration // timeout of one request. Default 4 s.
}

func (t Timing) withDefaults() Timing {
	t.Renewal = cmp.Or(t.Renewal, 3*time.Second)
	t.Lease = cmp.Or(t.Lease, 10*time.Second)
	t.Margin = cmp.Or(t.Margin, time.Second)
	t.Request = cmp.Or(t.Request, 4*time.Second)
	return t
}
