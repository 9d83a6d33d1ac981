// Package retry has the pause between attempts at something that fails for a while, as
// calls of a leader do. It makes no attempt itself.
package retry

import (
	"context"
	"time"
)

// The pauses between repeated attempts.
const (
	minPause = 50 * time.Millisecond
	maxPause = time.Second
)

// Pause is a wait that grows while attempts fail. Its zero value is ready.
type Pause struct{ next time.Duration }

// Reset says that an attempt has succeeded.
func (p *Pause) Reset() { p.next = 0 }

// Wait waits until the next attempt is due, or ctx ends, or one of the channels
// that say that something has changed is closed.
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
