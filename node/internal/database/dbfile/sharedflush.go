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

// sharedFlush lets concurrent callers share one call to [Database.Flush]. The zero value is ready to use.
type sharedFlush struct {
	mu sync.Mutex
	// The upcoming flush, which new callers join instead of starting their own. It is nil if no flush is
	// waiting to start. Guarded by mu.
	next *flushResult
}

type flushResult struct {
	done chan struct{} // closed when pos and err are valid
	pos  walstream.Position
	err  error
}

// The do method runs a flush, or joins one that another caller is about to start. It never joins a flush that
// is already running, which could miss the caller's latest commit.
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
		// Yield, so that other runnable goroutines can call do and share this flush. Sleeping instead would
		// take longer than the flush itself.
		runtime.Gosched()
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
	// Another goroutine ran the flush with its own context, whose cancellation may have caused the error. Retry
	// with this caller's context.
	if r.err != nil {
		return flush(ctx)
	}
	return r.pos, nil
}
