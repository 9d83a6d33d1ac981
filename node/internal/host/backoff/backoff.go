// Package backoff waits between attempts, longer each time, and between looks that take long.
package backoff

import (
	"context"
	"time"
)

// Wait waits, unless ctx ends first, and returns the next wait.
func Wait(ctx context.Context, wait time.Duration) time.Duration {
	Sleep(ctx, wait)
	return min(2*wait, Longest)
}

// Rest waits after a look at something that changes all the time, unless ctx ends first: so long that
// looks take a tenth of the time at most, and see many changes at once. It is never more than
// [MostRest].
func Rest(ctx context.Context, took time.Duration) {
	Wait(ctx, min(9*took, MostRest))
}

// MostRest bounds the wait between two looks.
const MostRest = 100 * time.Millisecond

// First and Longest bound the waits between attempts.
const (
	First   = 50 * time.Millisecond
	Longest = 2 * time.Second
)
