package maxprocs

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/internal/vtime"
)

const (
	// maxYield is the CPU time of the process after which [Yield] returns despite a backlog. It exceeds the cost of
	// opening a database, so a backlog of such work shrinks, while other load cannot block that work.
	maxYield = 10 * time.Millisecond
	// yieldInterval is how often [Yield] checks the backlog.
	yieldInterval = time.Millisecond
)

// Yield waits while goroutines are queuing for a processor, or until ctx is done. Call it before each piece of bulk work.
// Go has no priorities, so an urgent goroutine, such as a lease renewal, waits for all work that was started before it.
//
// The wait is limited in CPU time, not in wall time, and so adapts to a CPU quota or a starved host.
func Yield(ctx context.Context) {
	if !vtime.Active() {
		yield(ctx, backlogged, cpuTime)
	}
}

// yield implements Yield, with measurements that tests can replace.
func yield(ctx context.Context, backlogged func() bool, cpuTime func() time.Duration) {
	if !backlogged() {
		return
	}
	for until := cpuTime() + maxYield; backoff.Sleep(ctx, yieldInterval); {
		if !backlogged() || cpuTime() >= until {
			return
		}
	}
}

// backlogged reports whether more goroutines wait for a processor than there are processors.
func backlogged() bool {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return sample[0].Value.Kind() == metrics.KindUint64 && sample[0].Value.Uint64() > uint64(runtime.GOMAXPROCS(0))
}
