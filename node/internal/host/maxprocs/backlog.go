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
	// admitEvery is the CPU time of the process after which a [Pacer] admits one caller despite a backlog. It exceeds the
	// cost of opening a database, so a backlog of such work shrinks, while other load cannot block that work.
	admitEvery = 3 * time.Millisecond
	maxCredit  = 32 * admitEvery
	// yieldInterval is how often a [Pacer] checks the backlog.
	yieldInterval = time.Millisecond
	// A process that overdraws a small CPU quota is suspended for several periods, and so is each step of a lease renewal.
	// After a stall of at least minStall, a [Pacer] leaves the CPU to other work for as long again, up to maxRest.
	minStall = 150 * time.Millisecond
	maxRest  = time.Second
)

// Pacer admits bulk work no faster than the process completes it. Go has no priorities, so an urgent goroutine, such as a
// lease renewal, waits for all work that was started before it. A Pacer is safe for concurrent use.
type Pacer struct {
	backlogged func() bool
	cpuTime    func() time.Duration
	sleep      func(context.Context, time.Duration) bool

	turn chan struct{} // held by the only caller that polls; polling callers would be a backlog themselves
	// credit is the CPU time by which a busy process has admitted the last caller late. The next callers wait that much
	// less. It is guarded by turn.
	credit time.Duration
}

// NewPacer returns a Pacer that observes this process.
func NewPacer() *Pacer {
	return &Pacer{backlogged: Backlogged, cpuTime: cpuTime, sleep: backoff.Sleep, turn: make(chan struct{}, 1)}
}

// Wait waits while goroutines are queuing for a processor, or until ctx is done. Call it before each piece of bulk work.
// Callers proceed in order. The wait is limited in CPU time, not in wall time, and so adapts to a CPU quota or a starved host.
func (p *Pacer) Wait(ctx context.Context) {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return
	}
	credit := p.credit
	p.credit = 0
	for due := p.cpuTime() + admitEvery - credit; p.backlogged() && ctx.Err() == nil; {
		if late := p.cpuTime() - due; late >= 0 {
			p.credit = min(late, maxCredit)
			return
		}
		if stall := p.pause(ctx); stall >= minStall {
			backoff.Sleep(ctx, min(stall, maxRest))
			return
		}
	}
}

// pause sleeps for yieldInterval, and returns for how long the process was not running meanwhile.
func (p *Pacer) pause(ctx context.Context) time.Duration {
	began, used := time.Now(), p.cpuTime()
	p.sleep(ctx, yieldInterval)
	return time.Since(began) - (p.cpuTime() - used)
}

// Backlogged reports whether more goroutines wait for a processor than there are processors. In virtual time, work
// takes no time, so there is no backlog.
func Backlogged() bool {
	if vtime.Active() {
		return false
	}
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return sample[0].Value.Kind() == metrics.KindUint64 && sample[0].Value.Uint64() > uint64(runtime.GOMAXPROCS(0))
}
