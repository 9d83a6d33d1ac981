package clock

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

const (
	// jumpPollInterval is how often Consult checks for a jump.
	jumpPollInterval = time.Second
	// consultInterval is the pause between two readings. It lets several fail before the last one expires.
	consultInterval = time.Minute
)

// Consult reads another clock after a jump that no known clock decides, and repeats that while the wall clock is wrong.
// It never calls read otherwise, because a store charges for requests. It returns when ctx is done, or when read returns
// the zero time, which means that there is no such clock.
func (c *Clock) Consult(ctx context.Context, read func(context.Context) (name string, now time.Time, err error)) {
	for backoff.Until(ctx, coalesce.After(jumpPollInterval)) {
		for wrong := c.CheckJump(); wrong != nil; wrong = c.CheckHost() {
			if name, remote, err := read(ctx); err == nil { // after an error, CheckJump keeps reporting the jump
				if remote.IsZero() {
					return
				}
				c.Observe(name, remote)
			}
			if !backoff.Sleep(ctx, consultInterval) {
				return
			}
		}
	}
}
