package archivevoter

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// BusyError reports that the store rejected a write because of a rate limit. The write did not take effect.
type BusyError struct {
	After time.Duration // retry delay requested by the store, or 0
	Err   error
}

// Error implements error.
func (e *BusyError) Error() string { return fmt.Sprintf("the store is throttling writes: %v", e.Err) }

// Unwrap returns the store's error.
func (e *BusyError) Unwrap() error { return e.Err }

// throttle spaces out writes of the archive voter's state after the store has rejected a write as too frequent.
// Google Cloud Storage and Cloudflare R2 allow one write per second to an object. Waiting is better than being
// rejected, because the delayed write can include changes that arrived in the meantime. The zero value imposes
// no limit. It is safe for concurrent use.
type throttle struct {
	mu          sync.Mutex
	next        time.Duration // earliest time for the next write; guarded by mu
	lastWrite   time.Duration // time of the last confirmed write; guarded by mu
	activeUntil time.Duration // writes are spaced out until this time; guarded by mu
}

const (
	// minWriteInterval is the time between writes to a rate-limited store.
	minWriteInterval = time.Second
	// throttlePeriod is how long writes stay spaced out after the store rejects a write because of its rate
	// limit.
	throttlePeriod = 10 * time.Second
	// minBusyDelay is the minimum delay before a rejected write is retried.
	minBusyDelay = 200 * time.Millisecond
)

// Rejected records that the store rejected a write because of its rate limit, and schedules the next write. The
// after argument is the retry delay that the store requested. The limit argument caps that delay.
func (p *throttle) Rejected(now, after, limit time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.activeUntil = now + throttlePeriod
	p.next = max(p.lastWrite+minWriteInterval, now+max(minBusyDelay, min(after, limit)))
}

// Accepted records a successful write.
func (p *throttle) Accepted(now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastWrite = now
	if now < p.activeUntil {
		p.next = now + minWriteInterval
	}
}

// Await blocks until a write may be sent or ctx is done, and reports whether it had to wait.
func (p *throttle) Await(ctx context.Context, now func() time.Duration) (waited bool) {
	p.mu.Lock()
	wait := p.next - now()
	p.mu.Unlock()
	if wait <= 0 {
		return false
	}
	backoff.Sleep(ctx, wait)
	return true
}
