package maxprocs

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestYieldEndsWithTheBacklogOrAfterEnoughCPUTime(t *testing.T) {
	for name, c := range map[string]struct {
		backlog  time.Duration
		slowdown time.Duration // wall time per CPU time
		want     time.Duration
	}{
		"no backlog":    {0, 1, 0},
		"short backlog": {3 * yieldInterval, 1, 3 * yieldInterval},
		"other load":    {time.Hour, 1, maxYield},
		"CPU quota":     {time.Hour, 20, 20 * maxYield},
		"canceled":      {time.Hour, 1000, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			began := time.Now()
			yield(ctx, func() bool { return time.Since(began) < c.backlog }, func() time.Duration { return time.Since(began) / c.slowdown })
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: waited for %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestRunnableGoroutinesAreABacklog(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var busy sync.WaitGroup
	defer busy.Wait()
	defer cancel()
	for range 4 * runtime.GOMAXPROCS(0) {
		busy.Go(func() {
			for ctx.Err() == nil {
				runtime.Gosched()
			}
		})
	}
	for !backlogged() {
		if ctx.Err() != nil {
			t.Fatal("the runtime reports no backlog")
		}
	}
}
