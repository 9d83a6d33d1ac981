package proxy

import (
	"context"
	"sync"
	"sync/atomic"
)

// inFlight counts requests that the local application is handling. The zero value is ready to use. It is
// safe for concurrent use.
type inFlight struct {
	mu    sync.Mutex
	count int           // guarded by mu
	idle  chan struct{} // closed when count drops to zero; nil if there is no waiter; guarded by mu

	// closed counts the calls of close that have not been undone; tryEnter fails while it is above zero. It is
	// incremented with mu held, so that no tryEnter succeeds after close has returned.
	closed atomic.Int32
}

// tryEnter counts a request and returns true, unless close is in effect.
func (f *inFlight) tryEnter() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isClosed() {
		return false
	}
	f.count++
	return true
}

// close makes tryEnter fail until reopen is called.
func (f *inFlight) close() (reopen func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed.Add(1)
	return sync.OnceFunc(func() { f.closed.Add(-1) })
}

func (f *inFlight) isClosed() bool { return f.closed.Load() > 0 }

func (f *inFlight) enter() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.count++
}

func (f *inFlight) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count--; f.count == 0 && f.idle != nil {
		close(f.idle)
		f.idle = nil
	}
}

// wait blocks until the count reaches zero or ctx is done.
func (f *inFlight) wait(ctx context.Context) {
	f.mu.Lock()
	if f.count == 0 {
		f.mu.Unlock()
		return
	}
	if f.idle == nil {
		f.idle = make(chan struct{})
	}
	idle := f.idle
	f.mu.Unlock()
	select {
	case <-idle:
	case <-ctx.Done():
	}
}

// Settle blocks until no write is in flight at the local application, or ctx is done. If [View.Writable] is
// already zero, no new write can start.
func (p *Proxy) Settle(ctx context.Context) { p.writes.wait(ctx) }
