package archivevoter

import (
	"cmp"
	"time"
)

// Timing configures the lease that a primary renews through object storage when its follower is down. It is
// longer than a lease granted by hosts, because object storage is slower. All hosts must use the same values.
type Timing struct {
	Renewal time.Duration // interval between the primary's lease renewals. Default 3 s.
	Lease   time.Duration // how long a lease renewal keeps other hosts from getting the archive's vote. Default 10 s.
	Margin  time.Duration // how long before its lease expires the primary stops relying on it. Default 1 s.
	Request time.Duration // timeout of one request to the object store. Default 4 s.
}

func (t Timing) withDefaults() Timing {
	t.Renewal = cmp.Or(t.Renewal, 3*time.Second)
	t.Lease = cmp.Or(t.Lease, 10*time.Second)
	t.Margin = cmp.Or(t.Margin, time.Second)
	t.Request = cmp.Or(t.Request, 4*time.Second)
	return t
}
