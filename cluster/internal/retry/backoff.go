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

// Backoff is a delay that doubles with each failed attempt. The zero value is ready to use.
type Backoff struct{ next time.Duration }

// Reset restores the minimum delay. Call it after a successful attempt.
func (p *Backoff) Reset() { p.next = 0 }

// Wait blocks until the next attempt is due, ctx is done, or the optional changed channel is closed. Only
// the first channel is used.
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
