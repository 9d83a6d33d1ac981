package metrics

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

// Counter is a value that only increases. The zero value is ready to use. It is safe for concurrent use.
type Counter struct{ n atomicFloat }

// Inc adds 1 to the counter.
func (c *Counter) Inc() { c.n.add(1) }

// Add adds v, which must not be negative.
func (c *Counter) Add(v float64) { c.n.add(v) }

// Value returns the current count.
func (c *Counter) Value() float64 { return c.n.value() }

// Gauge is a value that can be set arbitrarily. The zero value is 0. It is safe for concurrent use.
type Gauge struct{ n atomicFloat }

// Set sets the gauge to v.
func (g *Gauge) Set(v float64) { g.n.bits.Store(math.Float64bits(v)) }

// Value returns the current value.
func (g *Gauge) Value() float64 { return g.n.value() }

// atomicFloat is a float64 that is read and updated atomically.
type atomicFloat struct{ bits atomic.Uint64 }

func (n *atomicFloat) value() float64 { return math.Float64frombits(n.bits.Load()) }

func (n *atomicFloat) add(v float64) {
	for {
		was := n.bits.Load()
		if n.bits.CompareAndSwap(was, math.Float64bits(math.Float64frombits(was)+v)) {
			return
		}
	}
}

// Histogram counts observations in the buckets that all histograms of this package share. The zero value is
// empty and allocates its buckets on first use. It is safe for concurrent use.
type Histogram struct {
	mu   sync.Mutex
	seen *observations // nil until the first observation; guarded by mu
}

type observations struct {
	sum    float64
	counts [numBuckets + 1]uint64 // count per bucket; the last element is the +Inf bucket
}

// bounds are the upper bounds of the buckets. The slice must not be modified.
var bounds = buckets()

// Observe records a value.
func (h *Histogram) Observe(v float64) {
	i, _ := slices.BinarySearch(bounds, v) // Find the first bucket whose upper bound is at least v.
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.seen == nil {
		h.seen = new(observations)
	}
	h.seen.sum += v
	h.seen.counts[i]++
}

// merge adds the observations of other.
func (h *Histogram) merge(other *Histogram) {
	var add observations
	other.mu.Lock()
	if other.seen != nil {
		add = *other.seen
	}
	other.mu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.seen == nil {
		h.seen = new(observations)
	}
	h.seen.sum += add.sum
	for i, count := range add.counts {
		h.seen.counts[i] += count
	}
}

// Values returns the number of observations, their sum, and the cumulative count for each bucket's upper
// bound.
func (h *Histogram) Values() (count uint64, sum float64, cumulative map[float64]uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	seen := h.seen
	if seen == nil {
		seen = new(observations)
	}
	cumulative = make(map[float64]uint64, len(bounds))
	for i, bound := range bounds {
		count += seen.counts[i]
		cumulative[bound] = count
	}
	return count + seen.counts[len(bounds)], seen.sum, cumulative
}
