// Package maxprocs lets a process run on as many processors as it has work for.
//
// While it uses little of them, one of its goroutines runs at a time: then a commit
// passes from one to the next without another thread being woken for each, which takes
// longer than what they do. (Go's scheduler wakes one whenever a goroutine becomes ready
// and a processor is free.)
//
// With one processor all wait for whatever holds it, be it a write to a slow disk. So little use
// alone doesn't say that it is enough: hardly any goroutine may have had to wait for it. And where
// thousands of databases change role, the lease can't wait until that was seen: see [Rush].
package maxprocs

import (
	"context"
	"os"
	"runtime"
	"runtime/metrics"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cluster/aligned"
)

const (
	loadLook = 100 * time.Millisecond
	calmLook = 400 * time.Millisecond // while one processor is enough: a look wakes an idle process
	manyFrom = 0.5                    // of a processor used, from which on all of them may be
	fewBelow = 0.4                    // of a processor used, below which one is enough
	fewAfter = 10                     // looks in a row that found so little
	longWait = 0.01                   // seconds that a goroutine was ready before it ran
	// fewLate is how many goroutines waited so long since the last look, of which Go counts one in eight
	fewLate = 3
)

// process is what was decided for this process, of which GOMAXPROCS is a property as well.
var process struct {
	sync.Mutex
	load    load
	lowered bool // GOMAXPROCS is 1
}

// Rush lets this process use all processors at once, and for a second at least. It is called where much
// begins at the same moment; without [Adapt] it does nothing.
func Rush() {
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

// Adapt sets GOMAXPROCS by how much this process does, until ctx ends; then it is the
// default again. Whoever has set it in the environment has decided that: Adapt leaves it
// alone and returns at once. It is for programs, of which it runs once, not for
// libraries.
func Adapt(ctx context.Context) {
	if os.Getenv("GOMAXPROCS") != "" || runtime.GOMAXPROCS(0) == 1 {
		return
	}
	adapt(ctx, cpuTime, late)
}

// adapt is Adapt with a clock of the processor time that was used, and what counts the goroutines
// that had to wait for a processor.
func adapt(ctx context.Context, cpuTime func() time.Duration, late func() uint64) {
	defer Rush()
	last, used, waited := time.Now(), cpuTime(), late()
	for low := false; ; {
		wait := loadLook
		if low {
			wait = calmLook
		}
		select {
		case <-ctx.Done():
			return
		case <-aligned.After(wait):
		}
		now, usedNow, waitedNow := time.Now(), cpuTime(), late()
		process.Lock()
		process.load.look(float64(usedNow-used)/float64(now.Sub(last)), waitedNow-waited)
		low = process.load.low
		setLocked(low)
		process.Unlock()
		last, used, waited = now, usedNow, waitedNow
	}
}

// load tells whether a process has work for no more than one processor.
type load struct {
	low  bool
	calm int // looks in a row that found little
}

// look takes how much of a processor was used since the last look, and how many goroutines had to wait.
func (l *load) look(used float64, late uint64) {
	if l.calm++; used >= fewBelow || late > fewLate {
		l.calm = 0
	}
	l.low = l.calm >= fewAfter || l.low && used < manyFrom && late <= fewLate
}

// late returns how many of the goroutines that Go counts were ready for long before they ran, since
// this process began.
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

// cpuTime returns how long this process has used processors, all threads together.
func cpuTime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ts); err != nil {
		return 0 // Linux has had this clock since 2.6.12
	}
	return time.Duration(ts.Nano())
}
