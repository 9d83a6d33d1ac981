package dbfile

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The limiter admits only a few fetches at once, and a waiting fetch returns when its context is canceled.
func TestFewFetchesAtOnce(t *testing.T) {
	fetches := NewLimiter()
	var now, most atomic.Int32
	var all sync.WaitGroup
	for range 10 * limiterSlots {
		all.Go(func() {
			done, err := fetches.Acquire(t.Context())
			if err != nil {
				t.Error(err)
				return
			}
			defer done()
			for n := now.Add(1); n > most.Load(); {
				most.Store(n)
			}
			time.Sleep(time.Millisecond)
			now.Add(-1)
		})
	}
	all.Wait()
	if most.Load() > limiterSlots || most.Load() < 2 {
		t.Errorf("%d at a time, want some, and %d at most", most.Load(), limiterSlots)
	}
	for range limiterSlots {
		if _, err := fetches.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := fetches.Acquire(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("one that is not wanted any more: %v", err)
	}
}
