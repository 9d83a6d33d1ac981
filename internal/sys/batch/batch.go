// Package batch lets concurrent callers share one run of a slow operation, as in group commit.
package batch

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// Group lets concurrent calls to Do share one execution of a slow operation, called a run. Each run serves one
// batch: the callers that arrived since the previous run started. The zero value is ready to use. A Group is
// safe for concurrent use.
type Group[T any] struct {
	// Overlap is how long one execution of the work function may last before the next may start alongside it.
	// If Overlap is zero, executions never overlap.
	Overlap time.Duration
	// If Gather is set, a batch waits briefly for more callers before its work starts. This helps goroutines
	// that call [Group.Do] in a loop. Without the wait, the next batch starts just before they can call again,
	// so they catch only every second batch.
	Gather bool
	// If Yield is set, a batch lets other runnable goroutines join it before its work starts. This suits work
	// that takes less time than the shortest sleep.
	Yield bool

	mu sync.Mutex
	// next is the batch of callers whose work has not started yet, or nil. Guarded by mu.
	next *run[T]
	// The most recently started batch of Do calls, or nil. Guarded by mu.
	last *run[T]
	// A batch of Do calls can wait for more callers before it starts. failedGathers counts consecutive waits
	// that attracted too few callers, up to maxFailedGathers. A higher count makes more of the following
	// batches start without waiting. Guarded by mu.
	failedGathers int
	// A batch of Do calls can wait for more callers before it starts. When a wait attracts too few callers,
	// some of the following batches do not wait. skipGathers is how many such batches remain. Guarded by mu.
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
	// The expected size of the next batch: this batch's size plus the calls already queued when it finished.
	demand int
	result T
	err    error
}

const (
	// maxGather caps how long a batch waits for more calls to Do. The wait scales with the previous batch's
	// duration, which an outage can make very long.
	maxGather = 10 * time.Millisecond
	// maxFailedGathers caps the exponent of a backoff. A batch can wait for more callers before it starts (see
	// [Group.Gather]). If n waits in a row attract too few callers, the next 2^n-1 batches do not wait.
	maxFailedGathers = 6
)

// Do groups concurrent callers into a batch. It runs the first caller's work function once and returns the
// result to the whole batch. The work starts only after all these callers have called Do, so no caller gets a
// result from before its call.
//
// The first caller ignores its ctx. The others return ctx's error if their ctx is canceled while they wait.
func (s *Group[T]) Do(ctx context.Context, work func() (T, error)) (T, error) {
	current, previous, leads := s.join()
	if leads {
		if previous != nil && previous.await(s.Overlap) && s.Gather {
			s.gather(current, previous)
		}
		if s.Yield {
			runtime.Gosched()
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

// finish marks a batch as done, which wakes its callers. It also estimates the next batch's size, assuming that
// these callers will call Do again.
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

// gather delays a batch so that more callers can join it. Callers often call Do in a loop, so those of the
// previous batch are likely to return. The delay ends once the batch reaches its expected size,
// previous.demand.
//
// The delay never exceeds maxGather. It is also no longer than the previous batch took, because that is about
// how long a latecomer would wait for the next batch.
//
// If the delay attracts too few calls, later batches skip it, with exponential backoff.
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

// planGather reports whether a batch of Do calls should wait for more callers. If so, it sets the batch's
// target size and returns the size halfway to that target. If the batch stays below the halfway size, later
// batches skip the wait.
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

// await waits for r to finish, and reports whether it did. If the "overlap" argument is not zero, await gives
// up once r has been running for that long.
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
