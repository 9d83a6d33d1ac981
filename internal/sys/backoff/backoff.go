// Package backoff provides exponential backoff between retries, and throttling for expensive polling loops.
package backoff

import (
	"cmp"
	"context"
	"time"
)

// MinDelay and MaxDelay are the default limits of a [Backoff].
const (
	MinDelay = 50 * time.Millisecond
	MaxDelay = 2 * time.Second
)

// Delay returns first doubled n times, but at most limit. It does not overflow.
func Delay(first, limit time.Duration, n int) time.Duration {
	if n = max(n, 0); first > limit>>n {
		return limit
	}
	return first << n
}

// Double returns the delay that follows last, which is 0 before the first failure.
func Double(last, first, limit time.Duration) time.Duration { return min(max(2*last, first), limit) }

// Backoff is a delay that doubles with each failed attempt. The zero value is ready to use.
type Backoff struct {
	Min, Max time.Duration // the first and the longest delay; by default, MinDelay and MaxDelay
	failures int
}

// Peek returns the next delay.
func (b *Backoff) Peek() time.Duration {
	return Delay(cmp.Or(b.Min, MinDelay), cmp.Or(b.Max, MaxDelay), b.failures)
}

// Next returns the next delay, and counts a failure.
func (b *Backoff) Next() time.Duration {
	d := b.Peek()
	b.failures++
	return d
}

// Reset restores the first delay. Call it after a success.
func (b *Backoff) Reset() { b.failures = 0 }

// Wait sleeps for the next delay or until ctx is done. It returns false if ctx is done.
func (b *Backoff) Wait(ctx context.Context) bool { return b.WaitOr(ctx, nil) }

// WaitOr is like Wait, but also returns when wake is ready.
func (b *Backoff) WaitOr(ctx context.Context, wake <-chan struct{}) bool {
	select {
	case <-time.After(b.Next()):
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool { return Until(ctx, time.After(d)) }

// Until waits to receive from c. It returns false if ctx is done first.
func Until[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// Throttle slows down a polling loop, so that each poll picks up many changes. Pass the duration of the last
// poll. Throttle sleeps for min(9*took, [MaxThrottle]), or until ctx is canceled. A loop with short polls thus
// spends about 10% of its time polling.
func Throttle(ctx context.Context, took time.Duration) { Sleep(ctx, min(9*took, MaxThrottle)) }

// MaxThrottle is the longest time that Throttle sleeps.
const MaxThrottle = 100 * time.Millisecond
