// Package budget limits the memory that the bodies of concurrent requests occupy together. It never waits for memory,
// because a stalled client can hold its share indefinitely. A request can first wait for a limited time in
// [Claim.Queue].
package budget

import (
	"sync"

	"golang.org/x/sync/semaphore"
)

const (
	// Free is the size up to which a body is not counted, so that small requests always proceed. Their connections cost
	// more than that anyway.
	Free = 16 << 10
	// medium is the size up to which a body may use the last quarter of a budget.
	medium = 128 << 10
)

// Budget is a number of bytes that claims share. It is safe for concurrent use.
type Budget struct {
	limit      int64
	converting *semaphore.Weighted // see Claim.Convert
	queue      *semaphore.Weighted // see Claim.Queue

	mu   sync.Mutex
	used int64 // guarded by mu
}

// New returns a budget of limit bytes.
func New(limit int64) *Budget {
	return &Budget{limit: limit, converting: semaphore.NewWeighted(maxConverting), queue: semaphore.NewWeighted(limit / 2)}
}

// Claim is one request's share of a budget. Its methods are safe for concurrent use.
type Claim struct {
	Budget *Budget
	Urgent bool // the claim may use the budget's last quarter regardless of its size

	size     int64 // guarded by Budget.mu
	turn     int64 // weight held in Budget.queue; guarded by Budget.mu
	released bool  // guarded by Budget.mu
}

// Raise increases the claim to size bytes, and reports whether the budget allows that. If not, the claim drops to zero
// in the same step, so that requests which grow concurrently cannot all fail.
func (c *Claim) Raise(size int64) bool { return c.raise(size, false) }

// TryRaise is like [Claim.Raise] for a caller that keeps its memory after a failure. The claim then stays unchanged.
func (c *Claim) TryRaise(size int64) bool { return c.raise(size, true) }

func (c *Claim) raise(size int64, keep bool) bool {
	if size <= Free {
		return true
	}
	b := c.Budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if size <= c.size {
		return true
	}
	limit := b.limit
	if size > medium && !c.Urgent {
		limit -= limit / 4
	}
	if c.released || b.used-c.size+size > limit {
		if !keep {
			b.used -= c.size
			c.size = 0
		}
		return false
	}
	b.used += size - c.size
	c.size = size
	return true
}

// Release returns the claim's bytes to the budget permanently. It may be called more than once.
func (c *Claim) Release() {
	c.Budget.mu.Lock()
	defer c.Budget.mu.Unlock()
	c.Budget.used -= c.size
	c.size = 0
	c.released = true
	if c.turn > 0 {
		c.Budget.queue.Release(c.turn)
		c.turn = 0
	}
}
