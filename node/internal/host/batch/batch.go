// Package batch lets callers at the same time share work that takes long.
package batch

import (
	"context"
	"sync"
	"time"
)

// Group is runs of some work, each of which serves all who have come before it began.
// The zero value is ready. It is safe for concurrent use.
type Group[T any] struct {
	// Overlap is after how long the next run may begin though the last one has not
	// ended. Zero: never.
	Overlap time.Duration
	// Gather has a run wait a little for callers who come again and again, as the threads
	// of an application do: half of them would else miss every run, since they were just
	// served by the one before.
	Gather bool

	mu   sync.Mutex
	next *run[T] // has not begun; guarded by mu
	busy *run[T] // began last; guarded by mu
	vain int     // how many runs in a row have waited in vain; guarded by mu
	rest int     // how many runs don't wait because of that; guarded by mu
}

type run[T any] struct {
	callers int           // guarded by the Group's mu
	enough  int           // so many are waited for; 0: none; guarded by the same
	full    chan struct{} // closed when there are enough
	begun   time.Time     // valid once it is busy
	done    chan struct{}
	ended   time.Time // valid once done is closed, as all below
	there   int       // how many callers it had, and the next one when this one ended
	result  T
	err     error
}

const (
	// longestGather bounds how long a run waits: the one before may have waited long for
	// something that is there now, and its callers have given up.
	longestGather = 10 * time.Millisecond
	// longestRest is the logarithm of how many runs don't wait after some have in vain.
	longestRest = 6
)

// Do returns when a run of work that began after the call has ended, and with
// what; or ctx's error, unless the run is the caller's own.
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

// join adds a caller to the round that has not begun, and tells whether it is the one
// to run it, after the round before.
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

// end lets the callers of a round go, and the next one begin.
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

// gather waits until all have come who were there when the round before ended, but no
// longer than that one took: so long they would wait otherwise. Where fewer than half of
// those come who are missing, that was in vain, and is tried ever more rarely.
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

// expect says how many callers there will be if half of those come who are missing, and
// whether to wait for them.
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

// await returns true once the round has ended, or false when it was under way for so long.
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
