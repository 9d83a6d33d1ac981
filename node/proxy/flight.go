package proxy

import (
	"context"
	"sync"
)

// inFlight counts the writes that the local application is handling. The zero value is ready to use. It is
// safe for concurrent use.
type flight struct {
	mu    sync.Mutex
	count int           // guarded by mu
	none  chan struct{} // closed when count drops to zero; nil if there is no waiter; guarded by mu
}

func (f *flight) enter() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.count++
}

func (f *flight) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count--; f.count == 0 && f.none != nil {
		close(f.none)
		f.none = nil
	}
}

// wait blocks until the count reaches zero or ctx is done.
func (f *flight) wait(ctx context.Context) {
	f.mu.Lock()
	if f.count == 0 {
		f.mu.Unlock()
		return
	}
	if f.none == nil {
		f.none = make(chan struct{})
	}
	none := f.none
	f.mu.Unlock()
	select {
	case <-none:
	case <-ctx.Done():
	}
}

// Settle blocks until no write is in flight at the local application, or ctx is done. If [View.Writable] is
// already zero, no new write can start.
func (p *Proxy) Settle(ctx context.Context) { p.writes.wait(ctx) }
