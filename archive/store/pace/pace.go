package pace

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// maxRead is the maximum size of a single read.
const maxRead = 64 << 10

// Reads returns a store that limits the combined throughput of all readers returned by its Get method. The rate
// is in bytes per second. If it is zero or negative, Reads returns s unchanged.
func Reads(s store.Store, rate int64) store.Store {
	if rate <= 0 {
		return s
	}
	return &paced{Store: s, rate: rate}
}

type paced struct {
	store.Store
	rate int64

	mu   sync.Mutex
	free time.Time // Earliest time at which the rate limit allows more reading; guarded by mu.
}

// Unwrap returns the wrapped store.
func (p *paced) Unwrap() store.Store { return p.Store }

// Get implements [store.Store].
func (p *paced) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	r, o, err := p.Store.Get(ctx, key, offset, length)
	if err != nil {
		return nil, o, err
	}
	return &reader{ReadCloser: r, ctx: ctx, p: p}, o, nil
}

// reserve accounts for n bytes read and returns how long the reader must wait.
func (p *paced) reserve(n int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if p.free.Before(now) {
		p.free = now
	}
	p.free = p.free.Add(time.Duration(float64(n) / float64(p.rate) * float64(time.Second)))
	return p.free.Sub(now)
}

type reader struct {
	io.ReadCloser
	ctx context.Context // context passed to Get
	p   *paced
}

// Read implements [io.Reader].
func (r *reader) Read(b []byte) (int, error) {
	n, err := r.ReadCloser.Read(b[:min(len(b), maxRead)])
	if n == 0 {
		return n, err
	}
	timer := time.NewTimer(r.p.reserve(n))
	defer timer.Stop()
	select {
	case <-timer.C:
		return n, err
	case <-r.ctx.Done():
		return n, r.ctx.Err()
	}
}
