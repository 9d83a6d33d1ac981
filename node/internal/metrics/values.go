package metrics

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

// Counter is a number that only grows. The zero value is a counter of nothing
// yet. It is safe for concurrent use.
type Counter struct{ n number }

// Inc counts one.
func (c *Counter) Inc() { c.n.add(1) }

// Add counts so much, which is not negative.
func (c *Counter) Add(v float64) { c.n.add(v) }

// Value returns what was counted.
func (c *Counter) Value() float64 { return c.n.value() }

// Gauge is a number that is set. The zero value is 0. It is safe for concurrent
// use.
type Gauge struct{ n number }

// Set sets it.
func (g *Gauge) Set(v float64) { g.n.bits.Store(math.Float64bits(v)) }

// Value returns what was set last.
func (g *Gauge) Value() float64 { return g.n.value() }

// number is a float that is read and changed at once by many.
type number struct{ bits atomic.Uint64 }

func (n *number) value() float64 { return math.Float64frombits(n.bits.Load()) }

func (n *number) add(v float64) {
	for {
		was := n.bits.Load()
		if n.bits.CompareAndSwap(was, math.Float64bits(math.Float64frombits(was)+v)) {
			return
		}
	}
}

// Histogram counts observations by their size, in the buckets of all histograms
// here. The zero value has seen nothing and takes next to no room. It is safe for
// concurrent use.
type Histogram struct {
	mu   sync.Mutex
	seen *observations // guarded by mu; nil: nothing was observed
}

type observations struct {
	sum    float64
	within [numBuckets + 1]uint64 // by bucket; the last one has what is larger than all
}

// bounds are the upper bounds of the buckets. Nobody changes them.
var bounds = buckets()

// Observe takes a value in.
func (h *Histogram) Observe(v float64) {
	i, _ := slices.BinarySearch(bounds, v) // a bound is part of its bucket
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.seen == nil {
		h.seen = new(observations)
	}
	h.seen.sum += v
	h.seen.within[i]++
}

// Values returns how many values were observed, their sum, and how many were no
// larger than the bound of each bucket.
func (h *Histogram) Values() (count uint64, sum float64, below map[float64]uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	seen := h.seen
	if seen == nil {
		seen = new(observations)
	}
	below = make(map[float64]uint64, len(bounds))
	for i, bound := range bounds {
		count += seen.within[i]
		below[bound] = count
	}
	return count + seen.within[len(bounds)], seen.sum, below
}
