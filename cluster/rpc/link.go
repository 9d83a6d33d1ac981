package rpc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// link is the client side of one connection. A link that has failed is never reused.
type link struct {
	conn  net.Conn
	queue chan []byte // frames to be written
	ctx   context.Context
	fail  context.CancelCauseFunc // cancels ctx, which shuts the link down

	active     context.Context // canceled when the link stops accepting new calls because it is being replaced
	deactivate context.CancelFunc

	mu       sync.Mutex
	lastCall uint64                 // number of the most recent call; guarded by mu
	calls    map[uint64]pendingCall // guarded by mu
	// retired means that the link accepts no new calls and closes after the last pending one. Guarded by mu.
	retired bool
}

// pendingCall is a call that is waiting for its response.
type pendingCall struct {
	response chan frame        // buffered, so that the read loop never blocks on it
	part     func(body []byte) // receives streamed parts; if nil, they are discarded
}

// errRetired means that a call was not started, or was abandoned, because its connection is being replaced.
var errRetired = errors.New("the connection was replaced")

// newLink returns a link that uses conn until ctx is done. Its goroutines are added to wg.
func newLink(ctx context.Context, wg *sync.WaitGroup, conn net.Conn) *link {
	l := &link{conn: conn, queue: make(chan []byte, 64), calls: make(map[uint64]pendingCall)}
	l.ctx, l.fail = context.WithCancelCause(ctx)
	l.active, l.deactivate = context.WithCancel(context.Background())
	wg.Go(func() { l.fail(l.readLoop()) })
	wg.Go(func() { l.fail(l.writeLoop()) })
	wg.Go(func() {
		<-l.ctx.Done()
		_ = conn.Close() // unblocks readLoop and writeLoop
	})
	return l
}

// isLost reports whether the connection has failed or was closed.
func (l *link) isLost() bool { return l.ctx.Err() != nil }

// call sends a request and waits for the response. The part callback receives any streamed parts.
func (l *link) call(ctx context.Context, request frame, part func(body []byte)) (frame, error) {
	answer := make(chan frame, 1)
	l.mu.Lock()
	if l.retired {
		l.mu.Unlock()
		return frame{}, errRetired
	}
	l.lastCall++
	request.call = l.lastCall
	l.calls[request.call] = pendingCall{answer, part}
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		delete(l.calls, request.call)
		l.closeIfDrainedLocked()
		l.mu.Unlock()
	}()

	data, err := appendFrame(nil, request)
	if err != nil {
		return frame{}, err
	}
	select {
	case l.queue <- data:
	case <-ctx.Done():
		return frame{}, ctx.Err()
	case <-l.ctx.Done():
		return frame{}, fmt.Errorf("%w: %w", ErrUnreachable, context.Cause(l.ctx))
	}
	select {
	case response := <-answer:
		return response, nil
	case <-ctx.Done():
		return frame{}, ctx.Err()
	case <-l.ctx.Done():
	}
	// The connection has closed. Check once more for a response before reporting the call as lost, because the
	// response may have arrived just before the close.
	select {
	case response := <-answer:
		return response, nil
	default:
		return frame{}, fmt.Errorf("%w: %w", ErrLost, context.Cause(l.ctx))
	}
}

// callUntilRetired sends a request and waits for the response, but returns errRetired as soon as the
// connection is marked for replacement.
func (l *link) callUntilRetired(ctx context.Context, request frame, part func(body []byte)) (frame, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.active, func() { cancel(errRetired) })()
	response, err := l.call(ctx, request, part)
	if err != nil && errors.Is(context.Cause(ctx), errRetired) {
		return frame{}, errRetired
	}
	return response, err
}

// retire rejects new calls and closes the link once the pending calls have completed.
func (l *link) retire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.retired = true
	l.deactivate()
	l.closeIfDrainedLocked()
}

func (l *link) closeIfDrainedLocked() {
	if l.retired && len(l.calls) == 0 {
		l.fail(errRetired)
	}
}

func (l *link) readLoop() error {
	r := bufio.NewReader(l.conn)
	for {
		f, err := readFrame(r)
		if err != nil {
			return err
		}
		if f.kind == kindRequest {
			return fmt.Errorf("%w: request sent to a client", ErrFrame)
		}
		l.mu.Lock()
		call, known := l.calls[f.call]
		if known && f.kind != kindPart {
			// Deliver the response while holding the lock. Otherwise another goroutine could see no pending
			// calls and close the connection first. The caller would then consider its request lost and resend
			// it, although it has already run.
			delete(l.calls, f.call)
			call.response <- f
		}
		l.mu.Unlock()
		if f.kind == kindPart && call.part != nil {
			call.part(f.body)
		}
	}
}

func (l *link) writeLoop() error {
	for {
		select {
		case <-l.ctx.Done():
			return l.ctx.Err()
		case data := <-l.queue:
			if err := l.conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
				return err
			}
			if _, err := l.conn.Write(data); err != nil {
				return err
			}
		}
	}
}
