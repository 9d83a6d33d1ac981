package app

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/backoff"
)

var errReplaced = errors.New("a later restart has replaced this one, whose caller had disconnected")

// abandonment lets a restart replace one whose caller has disconnected. A restart outlives its caller, so that a dropped
// connection does not disturb a deploy. But an operator who interrupts the deploy of a hanging release must be able to go back
// before that deploy times out.
type abandonment struct {
	callers    atomic.Int32 // disconnected callers whose restarts of this host have not ended
	successors atomic.Int32 // restarts that wait for such a restart to end
}

// watch counts the caller as disconnected from the end of ctx until stop is called.
func (b *abandonment) watch(ctx context.Context) (stop func()) {
	cancel := context.AfterFunc(ctx, func() { b.callers.Add(1) })
	return func() {
		if !cancel() {
			b.callers.Add(-1)
		}
	}
}

// abandoned reports whether the running restart has lost its caller.
func (b *abandonment) abandoned() bool { return b.callers.Load() > 0 }

// replaced reports whether the running restart must give up.
func (b *abandonment) replaced() bool { return b.abandoned() && b.successors.Load() > 0 }

// acquire sets restarting, and reports whether it has done so. It waits only for an abandoned restart, until ctx is done.
func (b *abandonment) acquire(ctx context.Context, restarting *atomic.Bool) bool {
	for {
		abandoned := b.abandoned() // first, because the restart ends before its caller stops counting
		if restarting.CompareAndSwap(false, true) {
			return true
		}
		if !abandoned {
			return false
		}
		b.successors.Add(1)
		again := backoff.Sleep(ctx, restartPollInterval)
		b.successors.Add(-1)
		if !again {
			return false
		}
	}
}
