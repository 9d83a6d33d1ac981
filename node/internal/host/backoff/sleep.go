package backoff

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
)

// Sleep waits for d. It returns false if ctx is canceled first.
func Sleep(ctx context.Context, d time.Duration) bool { return until(ctx, time.After(d)) }

// SleepAligned waits for the next tick of period d, so that periodic tasks wake up together (see
// [aligned.After]). It returns false if ctx is canceled first.
func SleepAligned(ctx context.Context, d time.Duration) bool { return until(ctx, aligned.After(d)) }

func until(ctx context.Context, due <-chan time.Time) bool {
	select {
	case <-due:
		return true
	case <-ctx.Done():
		return false
	}
}
