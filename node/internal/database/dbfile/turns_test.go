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
	fetches := NewTurns()
	var now, most atomic.Int32
	var all sync.WaitGroup
	for range 10 * atOnce {
		all.Go(func() {
			done, err := fetches.Whole(t.Context())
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
	if most.Load() > atOnce || most.Load() < 2 {
		t.Errorf("%d at a time, want some, and %d at most", most.Load(), atOnce)
	}
	for range atOnce {
		if _, err := fetches.Whole(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := fetches.Whole(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("one that is not wanted any more: %v", err)
	}
}
