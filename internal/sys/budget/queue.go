package budget

import (
	"context"
	"time"
)

// maxQueueTime limits the wait in [Claim.Queue], because the requests ahead may have stalled.
const maxQueueTime = 10 * time.Second

// Queue delays a large request until it fits into half of the budget, together with the others that have queued and are
// not yet released. A burst of requests then takes turns instead of failing. Call it once, before reading the body, with
// the announced length and the number of copies that the request will hold.
//
// Queue reserves no memory and rejects nothing. An urgent claim never waits.
func (c *Claim) Queue(ctx context.Context, length, copies int64) {
	if c.Urgent || length <= medium {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxQueueTime)
	defer cancel()
	b := c.Budget
	weight := min(length*copies, b.limit/2)
	if b.queue.Acquire(ctx, weight) != nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	c.turn = weight
}
