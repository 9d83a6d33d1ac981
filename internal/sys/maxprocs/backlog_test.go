package maxprocs

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
)

func TestPacerAdmitsOneCallerAtATimeDuringABacklog(t *testing.T) {
	const callers, limit = 10, time.Minute
	for name, c := range map[string]struct {
		backlog  time.Duration
		slowdown time.Duration // wall time per CPU time
		poll     time.Duration // how long a pause really takes
		want     time.Duration
	}{
		"no backlog":     {0, 1, yieldInterval, 0},
		"short backlog":  {2 * yieldInterval, 1, yieldInterval, 2 * yieldInterval},
		"other load":     {time.Hour, 1, yieldInterval, callers * admitEvery},
		"long run queue": {time.Hour, 1, time.Second, time.Second},
		"CPU quota":      {time.Hour, 20, yieldInterval, 20 * callers * admitEvery},
		"stalls":         {time.Hour, 20, 200 * time.Millisecond, callers * (200 + 190) * time.Millisecond},
		"suspension":     {time.Second, 1000, 10 * time.Second, 10*time.Second + maxRest},
		"canceled":       {time.Hour, 100_000, 100 * time.Millisecond, limit},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			p, began := NewPacer(), time.Now()
			p.backlogged = func() bool { return time.Since(began) < c.backlog }
			p.cpuTime = func() time.Duration { return time.Since(began) / c.slowdown }
			p.yield = func(ctx context.Context, _ bool) { backoff.Sleep(ctx, c.poll) }
			var waits sync.WaitGroup
			for range callers {
				waits.Go(func() { p.Wait(ctx) })
			}
			if waits.Wait(); time.Since(began) != c.want {
				t.Errorf("%s: the last caller waited for %v, want %v", name, time.Since(began), c.want)
			}
		})
	}
}

func TestPacerSleepsOnlyAfterARecentStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPacer()
		p.cpuTime = func() time.Duration { return 0 }
		for i, step := range []struct {
			after, stall time.Duration
			wantStarved  bool
		}{{stall: starvedStall / 2}, {stall: starvedStall}, {wantStarved: true}, {after: starvedFor}} {
			time.Sleep(step.after)
			p.yield = func(_ context.Context, starved bool) {
				if time.Sleep(step.stall); starved != step.wantStarved {
					t.Errorf("pause %d: starved is %t, want %t", i, starved, step.wantStarved)
				}
			}
			p.pause(t.Context())
		}
	})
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
	for !Backlogged() {
		if ctx.Err() != nil {
			t.Fatal("the runtime reports no backlog")
		}
	}
}
