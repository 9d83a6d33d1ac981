// Package retry provides exponential back-off for operations that fail temporarily, such as calls to the
// leader. The caller runs the retry loop.
package retry

import (
	"context"
	"time"
)

// The minimum and maximum delay between attempts.
const (
	minPause = 50 * time.Millisecond
	maxPause = time.Second
)

// Backoff is a delay that doubles with each failed attempt. The zero value is ready to use.
type Pause struct{ next time.Duration }

// Reset restores the minimum delay. Call it after a successful attempt.
func (p *Pause) Reset() { p.next = 0 }

// Wait blocks until the next attempt is due, ctx is done, or the optional changed channel is closed. Only
// the first channel is used.
func (p *Pause) Wait(ctx context.Context, changed ...<-chan struct{}) {
	p.next = min(max(2*p.next, minPause), maxPause)
	var any <-chan struct{}
	if len(changed) > 0 {
		any = changed[0]
	}
	select {
	case <-time.After(p.next):
	case <-any:
	case <-ctx.Done():
	}
}
