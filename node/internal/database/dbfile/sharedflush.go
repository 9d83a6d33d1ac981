package dbfile

import (
	"context"
	"runtime"
	"sync"

	"github.com/lsnode/lsnode/walstream"
)

// FlushShared is like [Database.Flush], but goroutines that call it at about the same time share one flush.
// That saves work when many writers commit concurrently.
func (d *Database) FlushShared(ctx context.Context) (walstream.Position, error) {
	return d.flushes.do(ctx, d.Flush)
}

// sharedFlush collects the callers of the next flush. The zero value is ready to use.
type sharedFlush struct {
	mu   sync.Mutex
	next *flushResult // the flush that has not started yet, or nil; guarded by mu
}

type flushResult struct {
	done chan struct{} // closed when pos and err are valid
	pos  walstream.Position
	err  error
}

// do returns the result of a call to flush that started after do was called.
func (s *sharedFlush) do(ctx context.Context, flush func(context.Context) (walstream.Position, error)) (walstream.Position, error) {
	s.mu.Lock()
	r, leads := s.next, s.next == nil
	if leads {
		r = &flushResult{done: make(chan struct{})}
		s.next = r
	}
	s.mu.Unlock()
	if leads {
		defer close(r.done)
		runtime.Gosched() // Let the other runnable callers join. A flush is too short to wait for a timer.
		s.mu.Lock()
		s.next = nil
		s.mu.Unlock()
		r.pos, r.err = flush(ctx)
		return r.pos, r.err
	}
	select {
	case <-r.done:
	case <-ctx.Done():
		return walstream.Position{}, ctx.Err()
	}
	// The shared flush ran with another caller's context, which may have been canceled. Retry with this caller's.
	if r.err != nil {
		return flush(ctx)
	}
	return r.pos, nil
}
