package httpstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/httpclient"
)

// Default values for the options of the HTTP-based stores.
const (
	Attempts   = 6
	MaxBackoff = 5 * time.Second
	Timeout    = time.Minute
	PartSize   = 16 << 20
)

// Stat implements [store.Store].Stat. It validates the key and calls head, which fetches the object's
// attributes.
func Stat(ctx context.Context, key string, head func(context.Context,
	string) (store.Object, error)) (store.Object, error) {
	if err := store.CheckKey(key); err != nil {
		return store.Object{}, err
	}
	o, err := head(ctx, key)
	if err != nil {
		return store.Object{}, fmt.Errorf("stat %s: %w", key, err)
	}
	return o, nil
}

// Doer sends a request, as [http.Client] does.
type Doer interface {
	Do(*http.Request) (*http.Response, error)
}

// Client sends individual HTTP requests, reports each to an observer, and aborts those that stall.
type Client struct {
	Next     Doer
	Kind     func(*http.Request) store.Kind
	Answered func(http.Header) // called with each response's header, which it may modify; may be nil
	Timeout  time.Duration     // how long a request may go without progress if the store is slow; otherwise at most 15 s
	Observer store.Observer    // may be nil

	slowAt atomic.Pointer[time.Time] // when the store last showed that it is slow
}

// errStalled is returned for a request that made no progress within Client.Timeout. It replaces the context
// error, so that a stall is not mistaken for cancellation by the caller.
var errStalled = errors.New("timed out with no data sent or received")

// stall is a watchdog that cancels a request with errStalled if the request makes no progress for too long.
type stall struct {
	timer   *time.Timer
	timeout atomic.Int64 // a time.Duration
	cancel  context.CancelCauseFunc
	ctx     context.Context
}

func (c *Client) watch(ctx context.Context) *stall {
	s := new(stall)
	s.timeout.Store(int64(c.Timeout))
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	s.timer = time.AfterFunc(c.Timeout, func() {
		c.retireConnections()
		s.cancel(errStalled)
	})
	return s
}

// retireConnections keeps the retry of a stalled request off the connections that are open now, which may be dead.
func (c *Client) retireConnections() {
	if pool, ok := c.Next.(*httpclient.Pool); ok {
		pool.Retire()
	}
}

func (s *stall) reset() { s.timer.Reset(time.Duration(s.timeout.Load())) }

// pause stops the stall timer. It is called when the caller stops waiting for the server, so that a slow
// caller is not mistaken for a stalled request.
func (s *stall) pause() { s.timer.Stop() }

// explain returns an error that wraps errStalled in place of err, if the stall timer has canceled the request.
// Otherwise it returns err unchanged. It never replaces nil or io.EOF.
func (s *stall) explain(err error) error {
	if err != nil && err != io.EOF && errors.Is(context.Cause(s.ctx), errStalled) {
		return fmt.Errorf("%w (%v)", errStalled, time.Duration(s.timeout.Load()))
	}
	return err
}

// Do implements [Doer], the interface that the SDKs require of an HTTP client.
func (c *Client) Do(r *http.Request) (*http.Response, error) {
	e := &exchange{client: c, kind: c.Kind(r), start: time.Now(), stall: c.watch(r.Context()),
		hang: time.NewTimer(hangTimeout), abandoned: make(chan struct{})}
	r = r.WithContext(e.stall.ctx)
	if r.Body != nil && r.Body != http.NoBody {
		if store.InParts(r.Context()) {
			r.Body = &splitBody{ReadCloser: r.Body, ctx: r.Context(), first: r.ContentLength / 2}
		}
		r.Body = &requestBody{ReadCloser: r.Body, e: e}
	}
	resp, err := e.send(r)
	if e.isAbandoned() {
		return nil, err
	}
	e.stall.pause()
	e.stall.timeout.Store(int64(c.patience(r)))
	if err != nil {
		err = e.stall.explain(err)
		if errors.Is(err, io.EOF) { // the connection closed early; callers must not see a normal EOF
			err = fmt.Errorf("%w: %v", io.ErrUnexpectedEOF, err)
		}
		e.finish(err)
		return resp, err
	}
	if c.Answered != nil {
		c.Answered(resp.Header)
	}
	if at, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		store.ReportServerTime(r.Context(), at)
	}
	e.status = resp.StatusCode
	resp.Body = &responseBody{ReadCloser: resp.Body, e: e}
	return resp, nil
}

// exchange tracks one request and its response.
type exchange struct {
	client *Client
	kind   store.Kind
	start  time.Time
	stall  *stall
	status int

	hang      *time.Timer   // fires if sending the request makes no progress for hangTimeout
	abandoned chan struct{} // closed if Do has returned without the response

	once sync.Once

	mu       sync.Mutex // Guards sent and received: the request body may still be uploading while the response is read.
	sent     int64
	received int64
}

func (e *exchange) add(sent, received int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.sent += int64(sent)
	e.received += int64(received)
}

// finish stops the stall timer, releases the request's context, and reports the request to the observer.
// Only the first call has an effect.
func (e *exchange) finish(err error) {
	e.once.Do(func() {
		e.stall.pause()
		e.stall.cancel(nil)
		if err == io.EOF {
			err = nil
		}
		if err == nil {
			err = statusError(e.status)
		}
		e.mu.Lock()
		r := store.Request{Kind: e.kind, Sent: e.sent, Received: e.received, Duration: time.Since(e.start), Err: err}
		e.mu.Unlock()
		if e.client.Observer != nil {
			e.client.Observer(r)
		}
	})
}

// statusError decides whether an HTTP status counts as a failed request in the report to the [store.Observer].
// It returns nil for a status below 300 and for the expected outcomes 404, 409, 412 and 416.
func statusError(status int) error {
	switch status {
	case http.StatusNotFound, http.StatusConflict, http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable:
		return nil
	}
	if status < 300 {
		return nil
	}
	return fmt.Errorf("status %d %s", status, http.StatusText(status))
}

type requestBody struct {
	io.ReadCloser
	e *exchange
}

func (b *requestBody) Read(p []byte) (int, error) {
	if b.e.isAbandoned() { // the body now belongs to the next attempt
		b.e.client.noteSlow()
		return 0, errStalled
	}
	n, err := b.ReadCloser.Read(p)
	b.e.hang.Reset(hangTimeout)
	b.e.add(n, 0)
	b.e.stall.reset()
	return n, err
}

// splitBody is a request body that pauses halfway by calling [store.PartSent]. [store.CheckRace] uses the
// pause to make two concurrent uploads overlap.
type splitBody struct {
	io.ReadCloser
	ctx context.Context
	// The number of bytes left to send in the first half of the request body. Sending then pauses, so that
	// [store.CheckRace] can make two uploads overlap. The value is negative after that pause.
	first int64
}

func (b *splitBody) Read(p []byte) (int, error) {
	if b.first == 0 {
		b.first = -1
		store.PartSent(b.ctx)
	}
	if b.first < 0 {
		return b.ReadCloser.Read(p)
	}
	n, err := b.ReadCloser.Read(p[:min(int64(len(p)), b.first)])
	b.first -= int64(n)
	return n, err
}

type responseBody struct {
	io.ReadCloser
	e       *exchange
	started bool // the first byte has arrived
}

func (b *responseBody) Read(p []byte) (int, error) {
	b.e.stall.reset()
	n, err := b.ReadCloser.Read(p)
	b.e.stall.pause()
	b.e.add(0, n)
	b.started = b.started || n > 0
	err = b.e.stall.explain(err)
	// A gateway may send the header before it has the object. Every attempt would then stall at the same byte.
	if !b.started && errors.Is(err, errStalled) {
		b.e.client.noteSlow()
	}
	if err != nil {
		b.e.finish(err)
	}
	return n, err
}

func (b *responseBody) Close() error {
	err := b.ReadCloser.Close()
	b.e.finish(nil)
	return err
}

// RetryAfter returns the delay requested by the Retry-After header, or 0 if the header is missing or cannot be
// parsed. A date in the past yields a negative delay.
func RetryAfter(h http.Header) time.Duration {
	text := h.Get("Retry-After")
	if seconds, err := strconv.Atoi(text); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(text); err == nil {
		return time.Until(at)
	}
	return 0
}
