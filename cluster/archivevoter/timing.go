package archivevoter

import (
	"cmp"
	"time"
)

// Timing is how long a claim to the lease holds, and how often it is renewed. All hosts
// use the same: a request to a store takes longer than one to a host.
type Timing struct {
	Renewal time.Duration // how often a holder renews. Default 3 s.
	Lease   time.Duration // how long a claim stands for the other host. Default 10 s.
	Margin  time.Duration // how long before its end the holder stops. Default 1 s.
	Request time.Duration // how long one request may take. Default 4 s.
}

func (t Timing) withDefaults() Timing {
	t.Renewal = cmp.Or(t.Renewal, 3*time.Second)
	t.Lease = cmp.Or(t.Lease, 10*time.Second)
	t.Margin = cmp.Or(t.Margin, time.Second)
	t.Request = cmp.Or(t.Request, 4*time.Second)
	return t
}
