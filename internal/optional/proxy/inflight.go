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
	idle  chan struct{} // created by wait; closed and cleared when count drops to zero; guarded by mu

	// closed counts the callers that are currently blocking new requests. While it is above zero, tryEnter
	// admits none. It is incremented with mu held, so that no request slips in after the increment.
	closed atomic.Int32
}

// tryEnter counts a new request as in flight and returns true. While new requests are blocked (see
// [inFlight.close]), it returns false instead.
func (f *inFlight) tryEnter() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isClosed() {
		return false
	}
	f.count++
	return true
}

// close blocks new requests: tryEnter fails until the returned function is called.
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

// Settle waits until the local application has finished all write requests from this proxy, or ctx is done. The
// caller must first stop the node from accepting new writes.
func (p *Proxy) Settle(ctx context.Context) {
	p.settleBegun.Notify()
	p.writes.wait(ctx)
}
