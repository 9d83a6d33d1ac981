package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// errStalled means that a download was abandoned in favor of another destination.
var errStalled = fmt.Errorf("%w during a download", ErrNoResponse)

// stallGuard wraps a store so that a download fails with errStalled if one Get or Read call takes longer than
// limit. The stores have timeouts of their own, but with retries those add up to several minutes.
type stallGuard struct {
	store.Store
	limit time.Duration
}

// Unwrap returns the wrapped store.
func (g stallGuard) Unwrap() store.Store { return g.Store }

// Get implements [store.Store].
func (g stallGuard) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	r := &guardedReader{ctx: ctx, cancel: cancel, limit: g.limit,
		timer: time.AfterFunc(g.limit, func() { cancel(errStalled) })}
	body, object, err := g.Store.Get(ctx, key, offset, length)
	if err = r.finishCall(err); err != nil {
		cancel(nil)
		return nil, object, err
	}
	r.body = body
	return r, object, nil
}

// guardedReader is a download that is canceled if one Read takes longer than limit. The timer runs only
// during a Read, so that a slow consumer is not mistaken for a stalled store.
type guardedReader struct {
	body   io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
	limit  time.Duration
	timer  *time.Timer
}

// Read implements [io.Reader].
func (r *guardedReader) Read(b []byte) (int, error) {
	r.timer.Reset(r.limit)
	n, err := r.body.Read(b)
	return n, r.finishCall(err)
}

// Close implements [io.Closer].
func (r *guardedReader) Close() error {
	defer r.cancel(nil)
	return r.body.Close()
}

// finishCall stops the timer and returns the error of the call that just ended. If the timer canceled the
// call, it returns an error wrapping errStalled instead.
func (r *guardedReader) finishCall(err error) error {
	r.timer.Stop()
	if err != nil && err != io.EOF && errors.Is(context.Cause(r.ctx), errStalled) {
		return fmt.Errorf("%w (no data for %s)", errStalled, r.limit)
	}
	return err
}
