package maxprocs

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

const (
	// admitEvery is the CPU time of the process after which a [Pacer] admits one caller despite a backlog. It exceeds the
	// cost of opening a database, so a backlog of such work shrinks, while other load cannot block that work.
	admitEvery = 3 * time.Millisecond
	maxCredit  = 32 * admitEvery
	// yieldInterval is how often a [Pacer] checks the backlog of a starved process.
	yieldInterval = time.Millisecond
	// A process counts as starved for starvedFor after it has not run for starvedStall.
	starvedStall = 30 * time.Millisecond
	starvedFor   = 2 * time.Second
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
	yield      func(ctx context.Context, starved bool)

	turn chan struct{} // held by the only caller that polls; polling callers would be a backlog themselves
	// credit is the CPU time by which a busy process has admitted the last caller late. The next callers wait that much
	// less. It is guarded by turn.
	credit       time.Duration
	starvedUntil time.Time // guarded by turn
}

// NewPacer returns a Pacer that observes this process.
func NewPacer() *Pacer {
	return &Pacer{backlogged: Backlogged, cpuTime: cpuTime, yield: yield, turn: make(chan struct{}, 1)}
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

// pause lets other goroutines run, and returns for how long the process was not running meanwhile.
func (p *Pacer) pause(ctx context.Context) time.Duration {
	began, used := time.Now(), p.cpuTime()
	p.yield(ctx, began.Before(p.starvedUntil))
	stall := time.Since(began) - (p.cpuTime() - used)
	if stall >= starvedStall {
		p.starvedUntil = time.Now().Add(starvedFor)
	}
	return stall
}

// yield gives up the processor. Sleeping lets the run queues drain, after which Go polls the network without delay. It also
// leaves the processors idle, so only a starved process sleeps.
func yield(ctx context.Context, starved bool) {
	if starved {
		backoff.Sleep(ctx, yieldInterval)
	} else {
		runtime.Gosched()
	}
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
