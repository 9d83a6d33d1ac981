// Package maxprocs adapts GOMAXPROCS and garbage collection (see [PaceGC]) to the load of the process.
//
// Under light load it sets GOMAXPROCS to 1. With idle processors, the Go scheduler wakes a thread each time a
// commit passes to the next goroutine. Those wake-ups cost more than the work itself.
//
// With one processor, a single slow goroutine delays all others, even if it is just writing to a slow disk. The
// package therefore lowers GOMAXPROCS only if both CPU usage and scheduling latency are low.
//
// The load is measured periodically, so a sudden peak is noticed late. A failover with thousands of databases
// is such a peak, and could hold up lease renewal. Call [Boost] before such work.
package maxprocs

import (
	"context"
	"os"
	"runtime"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

const (
	sampleInterval = 100 * time.Millisecond
	// idleSampleInterval replaces sampleInterval while GOMAXPROCS is 1. It is longer because each sample wakes
	// an otherwise idle process. It divides a second, so that it shares the wakeups of other timers.
	idleSampleInterval = 500 * time.Millisecond
	// raiseThreshold is the CPU usage, in cores, at which GOMAXPROCS goes from 1 back to its default.
	raiseThreshold = 0.5
	lowerThreshold = 0.4 // CPU usage, in cores, below which one processor is enough
	// Number of consecutive low-load samples after which GOMAXPROCS is set to 1.
	lowerAfterSamples = 10
	// A goroutine that waits this many seconds to be scheduled counts as late.
	longWait = 0.01
	// Under light load, this package saves CPU by lowering GOMAXPROCS to 1. It does not do so if a periodic
	// check finds more than maxLate new long scheduling delays. The limit is small because the Go runtime
	// measures only a fraction of all delays.
	maxLate = 3
	// A process with more than manyGoroutines, which means hundreds of databases, keeps all processors. Many of
	// them can wait for a disk at once, and each holds the only processor until the runtime notices.
	manyGoroutines = 2000
)

// process holds the package's state. It is global because GOMAXPROCS is.
var process struct {
	sync.Mutex
	load    load
	lowered bool // this package has set GOMAXPROCS to 1
}

// Boost immediately restores the default GOMAXPROCS and keeps it for about a second or longer. Call it before
// a burst of work. It has no effect unless [Adapt] is running.
func Boost() {
	process.Lock()
	defer process.Unlock()
	process.load = load{}
	setLocked(false)
}

func setLocked(low bool) {
	if process.lowered == low {
		return
	}
	if process.lowered = low; low {
		runtime.GOMAXPROCS(1)
	} else {
		runtime.SetDefaultGOMAXPROCS()
	}
}

// Adapt adjusts GOMAXPROCS to the load until ctx is canceled, and then restores the default. It returns
// immediately if GOMAXPROCS is set in the environment or is already 1. A program should call it only once,
// and a library not at all.
func Adapt(ctx context.Context) {
	if os.Getenv("GOMAXPROCS") != "" || runtime.GOMAXPROCS(0) == 1 {
		return
	}
	adapt(ctx, cpuTime, late)
}

// adapt implements Adapt, with measurements that tests can replace. The two callbacks return running totals:
// the process's CPU time, and the number of times that a goroutine waited too long to be scheduled.
func adapt(ctx context.Context, cpuTime func() time.Duration, late func() uint64) {
	defer Boost()
	last, used, waited := time.Now(), cpuTime(), late()
	for low := false; ; {
		wait := sampleInterval
		if low {
			wait = idleSampleInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-coalesce.After(wait):
		}
		now, usedNow, waitedNow := time.Now(), cpuTime(), late()
		process.Lock()
		process.load.addSample(float64(usedNow-used)/float64(now.Sub(last)), waitedNow-waited)
		low = process.load.low && runtime.NumGoroutine() <= manyGoroutines
		setLocked(low)
		process.Unlock()
		last, used, waited = now, usedNow, waitedNow
	}
}

// load decides from successive samples whether one processor is enough.
type load struct {
	low          bool
	quietSamples int // consecutive samples with low CPU usage and few scheduling delays
}

// addSample records one measurement and sets l.low to whether a single processor is enough. The arguments are
// the CPU usage in cores and the number of long scheduling delays since the previous measurement.
func (l *load) addSample(used float64, late uint64) {
	if l.quietSamples++; used >= lowerThreshold || late > maxLate {
		l.quietSamples = 0
	}
	l.low = l.quietSamples >= lowerAfterSamples || l.low && used < raiseThreshold && late <= maxLate
}

// late returns how many of the runtime's scheduling latency samples have reached longWait since the process
// started.
func late() (n uint64) {
	sample := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindFloat64Histogram {
		return 0
	}
	h := sample[0].Value.Float64Histogram()
	for i, count := range h.Counts {
		if h.Buckets[i] >= longWait {
			n += count
		}
	}
	return n
}
