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
	// Gather delays a run briefly for callers that call in a loop, such as an application's threads. Without
	// it, the callers that were just served miss the next run, so each run serves only about half of them.
	Gather bool

	mu   sync.Mutex
	next *run[T] // the run that has not started yet; guarded by mu
	busy *run[T] // the run that started most recently; guarded by mu
	vain int     // consecutive runs whose gathering failed; guarded by mu
	rest int     // upcoming runs that skip gathering as a result; guarded by mu
}

type run[T any] struct {
	callers int           // guarded by the Group's mu
	enough  int           // number of callers to gather, or 0; guarded by the Group's mu
	full    chan struct{} // closed when callers reaches target
	begun   time.Time     // set when the run starts
	done    chan struct{}
	ended   time.Time // this and the following fields are valid once done is closed
	there   int       // callers of this run plus those waiting for the next when it ended
	result  T
	err     error
}

const (
	// maxGather limits how long a run waits for callers. The previous run may have been slow because of an
	// outage that is now over, and its callers may have given up.
	longestGather = 10 * time.Millisecond
	// maxFailedGathers caps the gathering backoff: after n consecutive failures, 2^n-1 runs skip gathering.
	longestRest = 6
)

// Do returns the result of a run of work that started after Do was called. The first caller of each run
// executes its own work function. The other callers wait for it, and return ctx's error if ctx is canceled
// first.
func (s *Group[T]) Do(ctx context.Context, work func() (T, error)) (T, error) {
	mine, before, leads := s.join()
	if leads {
		if before != nil && before.await(s.Overlap) && s.Gather {
			s.gather(mine, before)
		}
		s.mu.Lock()
		mine.begun = time.Now()
		s.next, s.busy = nil, mine
		s.mu.Unlock()
		mine.result, mine.err = work()
		s.end(mine)
		return mine.result, mine.err
	}
	select {
	case <-mine.done:
		return mine.result, mine.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

// join adds the caller to the next run. It returns that run, the previous run, and whether the caller is
// the leader that must execute it.
func (s *Group[T]) join() (mine, before *run[T], leads bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if leads = s.next == nil; leads {
		s.next = &run[T]{full: make(chan struct{}), done: make(chan struct{})}
	}
	mine = s.next
	if mine.callers++; mine.callers == mine.enough {
		close(mine.full)
	}
	return mine, s.busy, leads
}

// finish records the demand at the end of a run, and releases its callers and the next run.
func (s *Group[T]) end(mine *run[T]) {
	s.mu.Lock()
	mine.there = mine.callers
	if s.next != nil {
		mine.there += s.next.callers
	}
	s.mu.Unlock()
	mine.ended = time.Now()
	close(mine.done)
}

// gather waits until the run has as many callers as were present when the previous run ended. It waits no
// longer than the previous run took, which is what a late caller would otherwise have to wait, and at most
// maxGather. If fewer than half of the missing callers arrive, gathering has failed and backs off
// exponentially.
func (s *Group[T]) gather(mine, before *run[T]) {
	wait := min(before.ended.Sub(before.begun), longestGather) - time.Since(before.ended)
	half, worthwhile := s.expect(mine, before)
	if wait <= 0 || !worthwhile {
		return
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-mine.full:
	case <-timer.C:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if mine.callers >= half {
		s.vain = 0
		return
	}
	s.vain = min(s.vain+1, longestRest)
	s.rest = 1<<s.vain - 1
}

// planGather reports whether the run should wait for more callers, and if so sets its target. It also
// returns the caller count that is reached when half of the missing callers arrive.
func (s *Group[T]) expect(mine, before *run[T]) (half int, worthwhile bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rest > 0 || mine.callers >= before.there {
		s.rest = max(s.rest-1, 0)
		return 0, false
	}
	mine.enough = before.there
	return (mine.callers + before.there + 1) / 2, true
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
	timer := time.NewTimer(overlap - time.Since(r.begun))
	defer timer.Stop()
	select {
	case <-r.done:
		return true
	case <-timer.C:
		return false
	}
}
