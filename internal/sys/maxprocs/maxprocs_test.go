package maxprocs

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestLoad(t *testing.T) {
	var l load
	for _, step := range []struct {
		used  float64
		late  uint64
		looks int
		low   bool
	}{
		{0.1, 0, lowerAfterSamples - 1, false}, {0.45, 0, 1, false}, {0.1, 0, lowerAfterSamples - 1, false}, {0.1, 0, 1, true},
		{0.45, 0, 50, true}, {0.6, 0, 1, false}, {0.45, 0, 50, false}, {0, 0, lowerAfterSamples, true}, {1.8, 0, 1, false},
		{0.1, maxLate, lowerAfterSamples, true}, {0.1, maxLate + 1, 1, false}, {0.1, maxLate + 1, 50, false}, {0.1, 0, lowerAfterSamples, true},
	} {
		for range step.looks {
			l.addSample(step.used, step.late)
		}
		if l.low != step.low {
			t.Fatalf("after %d looks that found %v used and %d late: low is %v, want %v", step.looks, step.used, step.late, l.low, step.low)
		}
	}
}

// An idle process drops to one processor and returns to all of them when it gets busy.
func TestAdapt(t *testing.T) {
	testenv.Extended(t, "is slow")
	// The default that adapt restores ignores the environment and the -cpu flag.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	if all == 1 {
		t.Skip("this machine has one processor")
	}
	var busy atomic.Bool
	start := time.Now()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		adapt(ctx, func() time.Duration {
			if busy.Load() {
				return 2 * time.Since(start)
			}
			return 0
		}, func() uint64 { return 0 })
	}()
	until := func(want int) {
		t.Helper()
		testenv.Eventually(t, fmt.Sprint("GOMAXPROCS is ", want), func() bool { return runtime.GOMAXPROCS(0) == want })
	}
	until(1)
	busy.Store(true)
	until(all)
	busy.Store(false)
	until(1)
	Boost()
	if now := runtime.GOMAXPROCS(0); now != all {
		t.Errorf("GOMAXPROCS is %d in a rush, want %d", now, all)
	}
	until(1)
	parked := make(chan struct{})
	for range manyGoroutines {
		go func() { <-parked }()
	}
	until(all)
	close(parked)
	until(1)
	stop()
	<-ended
	if now := runtime.GOMAXPROCS(0); now != all {
		t.Errorf("GOMAXPROCS is %d after the end, want %d", now, all)
	}
}

func TestCPUTime(t *testing.T) {
	for before, limit := cpuTime(), time.Now().Add(20*time.Second); cpuTime()-before < 20*time.Millisecond; {
		if time.Now().After(limit) {
			t.Fatal("the clock does not follow what this process does")
		}
	}
}

// An overloaded scheduler must be detected. Many busy goroutines compete for one processor, so they have to
// wait to run. The number of long waits must exceed the overload threshold, maxLate.
func TestLate(t *testing.T) {
	testenv.Extended(t, "is slow")
	defer runtime.SetDefaultGOMAXPROCS()
	runtime.GOMAXPROCS(1)
	before := late()
	var wg sync.WaitGroup
	for range 30 * maxLate {
		wg.Go(func() {
			for begun := time.Now(); time.Since(begun) < time.Duration(longWait*float64(time.Second)); {
			}
		})
	}
	wg.Wait()
	if n := late() - before; n <= maxLate {
		t.Errorf("%d of %d goroutines had to wait", n, 30*maxLate)
	}
}
