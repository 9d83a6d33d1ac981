// Package batch lets concurrent callers share one run of a slow operation, as in group commit.
package batch

import (
	"context"
	"sync"
	"time"
)

// Group lets concurrent calls to Do share one execution of a slow operation, called a run. Each run serves the
// callers that arrived since the previous run started. The zero value is ready to use. A Group is safe for
// concurrent use.
type Group[T any] struct {
	// Overlap is how long one execution of the work function may last before the next may start alongside it.
	// If Overlap is zero, executions never overlap.
	Overlap time.Duration
	// Gather briefly delays each execution of the work function, so that callers that call Do in a loop can
	// rejoin in time. Without the delay, the callers that were just served miss the next execution. They then
	// split into two groups that take turns, and each execution serves only one group.
	Gather bool

	mu sync.Mutex
	// next is the batch of callers whose work has not started yet, or nil. Guarded by mu.
	next *run[T]
	// last is the batch of callers whose work started most recently, or nil. Guarded by mu.
	last *run[T]
	// failedGathers counts consecutive failed attempts to enlarge a batch by waiting for more callers. It is
	// capped at maxFailedGathers. Guarded by mu.
	failedGathers int
	// skipGathers is the number of upcoming batches that start without waiting for more callers, because recent
	// waits were in vain. Guarded by mu.
	skipGathers int
}

type run[T any] struct {
	callers int // guarded by the Group's mu
	// target is the number of callers that this batch waits for before its work starts, or 0 if it does not
	// wait. Guarded by the Group's mu.
	target int
	// full is closed when the batch has as many callers as it is waiting for (target).
	full    chan struct{}
	started time.Time // when the batch's work started
	done    chan struct{}
	ended   time.Time // this and the following fields are valid once done is closed
	// demand estimates how many callers the next batch can expect. It is the size of this batch plus the number
	// of callers that were queued behind it when its work ended.
	demand int
	result T
	err    error
}

const (
	// maxGather limits how long a batch waits for more callers. The wait is normally based on how long the
	// previous batch took. After an outage, that would be far too long, and the awaited callers may have given
	// up.
	maxGather = 10 * time.Millisecond
	// maxFailedGathers caps an exponential backoff. A batch may wait for more callers, and too few may come.
	// After n such failures in a row, the next 2^n-1 batches start without waiting. This constant is the
	// largest n.
	maxFailedGathers = 6
)

// Do groups concurrent callers into a batch, runs the work once, and returns the result to all of them. Each
// caller passes a work function, but only that of the batch's first caller runs. It starts after every caller
// in the batch has called Do, so the result is never older than the call.
//
// The first caller ignores its ctx. The others return ctx's error if their ctx is canceled while they wait.
func (s *Group[T]) Do(ctx context.Context, work func() (T, error)) (T, error) {
	current, previous, leads := s.join()
	if leads {
		if previous != nil && previous.await(s.Overlap) && s.Gather {
			s.gather(current, previous)
		}
		s.mu.Lock()
		current.started = time.Now()
		s.next, s.last = nil, current
		s.mu.Unlock()
		current.result, current.err = work()
		s.finish(current)
		return current.result, current.err
	}
	select {
	case <-current.done:
		return current.result, current.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

// join adds the caller to the batch that runs next. It returns that batch and the previous one, if any. The
// leads result is true for the batch's first caller, which must run the work.
func (s *Group[T]) join() (current, previous *run[T], leads bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if leads = s.next == nil; leads {
		s.next = &run[T]{full: make(chan struct{}), done: make(chan struct{})}
	}
	current = s.next
	if current.callers++; current.callers == current.target {
		close(current.full)
	}
	return current, s.last, leads
}

// finish marks a batch's work as done, which wakes its callers and lets the next batch start. It first records
// how many callers are waiting in total, so that the next batch knows how many to expect.
func (s *Group[T]) finish(current *run[T]) {
	s.mu.Lock()
	current.demand = current.callers
	if s.next != nil {
		current.demand += s.next.callers
	}
	s.mu.Unlock()
	current.ended = time.Now()
	close(current.done)
}

// gather delays the start of the current batch, so that the previous batch's callers can call Do again and
// join. For example, if the previous batch served five callers while three more queued up, gather waits until
// the current batch has eight.
//
// The delay is at most maxGather. It is also no longer than the previous batch took, because a caller that
// misses this batch would wait about that long for the next.
//
// If fewer than half of the missing callers arrive, later batches skip the delay, with exponential backoff.
func (s *Group[T]) gather(current, previous *run[T]) {
	wait := min(previous.ended.Sub(previous.started), maxGather) - time.Since(previous.ended)
	half, worthwhile := s.planGather(current, previous)
	if wait <= 0 || !worthwhile {
		return
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-current.full:
	case <-timer.C:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if current.callers >= half {
		s.failedGathers = 0
		return
	}
	s.failedGathers = min(s.failedGathers+1, maxFailedGathers)
	s.skipGathers = 1<<s.failedGathers - 1
}

// planGather decides whether the current batch should wait for more callers before it starts. If so, it stores
// the desired batch size in current.target and returns true. The wait counts as a success if half of the
// missing callers arrive, and the integer result is the batch size at that point.
func (s *Group[T]) planGather(current, previous *run[T]) (half int, worthwhile bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.skipGathers > 0 || current.callers >= previous.demand {
		s.skipGathers = max(s.skipGathers-1, 0)
		return 0, false
	}
	current.target = previous.demand
	return (current.callers + previous.demand + 1) / 2, true
}

// await waits for this batch's work to end, so that the next batch can start. If the argument is nonzero, await
// gives up once the work has run for that long, which lets the two batches overlap. It returns true if the work
// has ended.
func (r *run[T]) await(overlap time.Duration) bool {
	select {
	case <-r.done:
		return true
	default:
	}
	if overlap == 0 {
		<-r.done
		return true
	}
	timer := time.NewTimer(overlap - time.Since(r.started))
	defer timer.Stop()
	select {
	case <-r.done:
		return true
	case <-timer.C:
		return false
	}
}
