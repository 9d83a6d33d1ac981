// Package backoff provides exponential backoff between retries, and throttling for expensive polling loops.
package backoff

import (
	"context"
	"time"
)

// Wait sleeps for the given delay, or until ctx is canceled. It returns the next delay, which is twice as
// long but at most [MaxDelay].
func Wait(ctx context.Context, wait time.Duration) time.Duration {
	Sleep(ctx, wait)
	return min(2*wait, MaxDelay)
}

// Throttle slows down a polling loop, so that each poll picks up many changes. Pass the duration of the last
// poll. Throttle sleeps for min(9*took, [MaxThrottle]), or until ctx is canceled. A loop with short polls thus
// spends about 10% of its time polling.
func Throttle(ctx context.Context, took time.Duration) {
	Wait(ctx, min(9*took, MaxThrottle))
}

// MaxThrottle is the longest time that Throttle sleeps.
const MaxThrottle = 100 * time.Millisecond

// MinDelay is the initial delay between retries and MaxDelay is the maximum.
const (
	MinDelay = 50 * time.Millisecond
	MaxDelay = 2 * time.Second
)
