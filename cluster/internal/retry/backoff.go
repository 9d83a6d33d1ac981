// Package retry provides exponential back-off for operations that fail temporarily, such as calls to the
// leader. The caller runs the retry loop.
package retry

import (
	"context"
	"time"
)

// The minimum and maximum delay between attempts.
const (
	minDelay = 50 * time.Millisecond
	maxDelay = time.Second
)

// Backoff is a retry delay that doubles with each failed attempt, up to maxDelay. The zero value is ready to
// use.
type Backoff struct{ next time.Duration }

// Reset restores the minimum delay. Call it after a successful attempt.
func (p *Backoff) Reset() { p.next = 0 }

// Wait blocks until the next attempt is due or ctx is done. The caller may pass one channel, and closing it
// ends the wait early. Any further channels are ignored.
func (p *Backoff) Wait(ctx context.Context, changed ...<-chan struct{}) {
	p.next = min(max(2*p.next, minDelay), maxDelay)
	var wake <-chan struct{}
	if len(changed) > 0 {
		wake = changed[0]
	}
	select {
	case <-time.After(p.next):
	case <-wake:
	case <-ctx.Done():
	}
}
