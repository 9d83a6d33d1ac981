package dbfile

import (
	"context"
	"sync"
	"time"
)

// Limiter is a semaphore that limits how many databases perform an expensive operation at once. With
// hundreds of databases, lease renewal would otherwise be starved of CPU. A nil Limiter imposes no limit.
type Limiter chan struct{}

const (
	// limiterSlots is the number of operations that a Limiter admits at once.
	limiterSlots = 4
	// UnfenceSlots is the size of [Shared.UnfenceLimiter]. Making an intact replica writable takes little CPU time but
	// two fsyncs, and the kernel serves concurrent fsyncs with one journal commit and disk flush.
	UnfenceSlots = 32
	// maxSlotHold is the longest time that [Limiter.AcquireBriefly] holds a slot, so that a blocked operation
	// does not stall the others.
	maxSlotHold = 200 * time.Millisecond
)

// NewLimiter returns a Limiter with all slots free.
func NewLimiter() Limiter { return make(Limiter, limiterSlots) }

// Acquire waits until the Limiter admits another operation. The operation counts against the limit until the
// caller calls the returned function. Downloads and repairs of replicas use Acquire, because other nodes serve
// only a few such requests at a time.
func (t Limiter) Acquire(ctx context.Context) (done func(), err error) {
	if t == nil {
		return func() {}, nil
	}
	select {
	case t <- struct{}{}:
		return func() { <-t }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// AcquireBriefly waits for a free slot, or until ctx is done. The returned function releases the slot. The slot
// is also released after maxSlotHold, so that one slow caller cannot stall the others.
func (t Limiter) AcquireBriefly(ctx context.Context) (done func()) {
	back, err := t.Acquire(ctx)
	if err != nil {
		return func() {}
	}
	return briefly(back)
}

// AcquireToOpen is like [Limiter.AcquireBriefly] on [Database.PrimaryLimiter], but also calls AwaitCPU. Slots alone do not
// protect the lease on a host that is short of CPU: every operation there outlasts maxSlotHold, so operations would start
// faster than they finish.
func (d *Database) AcquireToOpen(ctx context.Context) (done func()) {
	back, err := d.PrimaryLimiter().Acquire(ctx)
	if err != nil {
		return func() {}
	}
	if d.AwaitCPU != nil {
		d.AwaitCPU(ctx)
	}
	return briefly(back)
}

// workerBatch is the number of workers that start together.
const workerBatch = 8

// PaceWorkers calls AwaitCPU after every few workers, given how many have started. Starting the workers of all databases at once
// would delay the lease's renewal or Raft's heartbeats, even if each does little.
func (s *Shared) PaceWorkers(ctx context.Context, started int) {
	if s.AwaitCPU != nil && started > 0 && started%workerBatch == 0 {
		s.AwaitCPU(ctx)
	}
}

// briefly returns a function that calls back, which happens after maxSlotHold at the latest, and only once.
func briefly(back func()) (done func()) {
	end := sync.OnceFunc(back)
	late := time.AfterFunc(maxSlotHold, end)
	return func() {
		late.Stop()
		end()
	}
}

// PrimaryLimiter returns the Limiter under which a primary opens the database. Only an intact replica needs no scan.
func (d *Database) PrimaryLimiter() Limiter {
	if d.IsOpen() {
		if r, err := d.record(); err == nil && r.Mine && !r.Open && !r.Position.IsZero() {
			return d.UnfenceLimiter
		}
	}
	return d.OpenLimiter
}
