// Package batch lets concurrent callers share one run of a slow operation, as in group commit.
package batch

import (
	"context"
	"sync"
	"time"
)

// Group batches calls to Do into runs. Each run serves all callers that arrived before it started. The zero
// value is ready to use. It is safe for concurrent use.
type Group[T any] struct {
	// Overlap is how long a run may take before the next one starts without waiting for it. If it is zero, runs
	// never overlap.
	Overlap time.Duration
	// If Gather is set, a run starts slightly later, so that callers that call Do in a loop can join it.
	// Otherwise the callers that were just served miss the next run, and each run serves only about half of all
	// callers.
	Gather bool

	mu            sync.Mutex
	next          *run[T] // the run that has not started yet; guarded by mu
	last          *run[T] // the run that started most recently; guarded by mu
	failedGathers int     // Consecutive runs that waited for more callers without enough of them arriving. Guarded by mu.
	skipGathers   int     // Number of upcoming runs that do not wait for more callers. Guarded by mu.
}

type run[T any] struct {
	callers int // guarded by the Group's mu
	// Number of callers that the run hopes to have before it starts, or 0 if it does not wait for more. Guarded
	// by the Group's mu.
	target  int
	full    chan struct{} // closed when callers reaches target
	started time.Time     // set when the run starts
	done    chan struct{}
	ended   time.Time // this and the following fields are valid once done is closed
	demand  int       // This run's callers plus those that were waiting for the next run when it ended.
	result  T
	err     error
}

const (
	// maxGather limits how long a run waits for callers. The previous run may have been slow because of an
	// outage that is now over, and its callers may have given up.
	maxGather = 10 * time.Millisecond
	// maxFailedGathers caps the backoff after runs have waited in vain for more callers. After n such runs in a
	// row, the next 2^n-1 runs do not wait; this constant is the largest n.
	maxFailedGathers = 6
)

// Do returns the result of a call to a work function that started after Do was called. Concurrent callers
// share one such call: the first caller executes its own work function, and the others wait for the result.
// A waiting caller returns ctx's error if ctx is canceled first.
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

// join adds the caller to the next run. It returns that run, the previous run, and whether the caller is
// the leader that must execute it.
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

// finish records how many callers the run served or left waiting, and then wakes its callers and the next
// run.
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

// gather delays the current run until it has as many callers as were present when the previous run ended. It
// waits at most maxGather. It also waits no longer than the previous run took, because a caller that misses
// this run would wait about that long for the next. If fewer than half of the missing callers arrive, later
// runs skip the delay with exponential backoff.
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

// planGather reports whether the run should wait for more callers, and if so sets how many. The half result
// is the number of callers at which the wait counts as a success: those present now plus half of the
// missing ones.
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

// await waits for the run to end and returns true. If overlap is not zero, it returns false once the run
// has lasted that long.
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
