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

// link is the caller's end of one connection. Once lost it is never used again.
type link struct {
	conn  net.Conn
	queue chan []byte // frames to be written
	ctx   context.Context
	lose  context.CancelCauseFunc // ends ctx, and with it everything

	current context.Context // ends when the link is retired
	outdate context.CancelFunc

	mu    sync.Mutex
	last  uint64             // the newest call's number; guarded by mu
	calls map[uint64]waiting // guarded by mu
	// retired says that no more calls begin, and that the link ends with the last of
	// those there are; guarded by mu.
	retired bool
}

// waiting is a call whose response has not come.
type waiting struct {
	response chan frame        // takes one without waiting
	part     func(body []byte) // gets each part before it; nil: there are none
}

// errRetired says that a call was not started, or was given up, because its link was retired.
var errRetired = errors.New("the connection was replaced")

// newLink uses conn until ctx ends. Its reader, writer and closer are counted in
// wg.
func newLink(ctx context.Context, wg *sync.WaitGroup, conn net.Conn) *link {
	l := &link{conn: conn, queue: make(chan []byte, 64), calls: make(map[uint64]waiting)}
	l.ctx, l.lose = context.WithCancelCause(ctx)
	l.current, l.outdate = context.WithCancel(context.Background())
	wg.Go(func() { l.lose(l.readLoop()) })
	wg.Go(func() { l.lose(l.writeLoop()) })
	wg.Go(func() {
		<-l.ctx.Done()
		_ = conn.Close() // ends both loops
	})
	return l
}

// isLost tells whether the connection has ended.
func (l *link) isLost() bool { return l.ctx.Err() != nil }

// call sends a request and waits for the response; part gets what comes before it.
func (l *link) call(ctx context.Context, request frame, part func(body []byte)) (frame, error) {
	answer := make(chan frame, 1)
	l.mu.Lock()
	if l.retired {
		l.mu.Unlock()
		return frame{}, errRetired
	}
	l.last++
	request.call = l.last
	l.calls[request.call] = waiting{answer, part}
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		delete(l.calls, request.call)
		l.endRetiredLocked()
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
	// The response may have come just before the end.
	select {
	case response := <-answer:
		return response, nil
	default:
		return frame{}, fmt.Errorf("%w: %w", ErrLost, context.Cause(l.ctx))
	}
}

// callUntilRetired is call, except that it gives up with errRetired as soon as the link is retired.
func (l *link) callUntilRetired(ctx context.Context, request frame, part func(body []byte)) (frame, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.current, func() { cancel(errRetired) })()
	response, err := l.call(ctx, request, part)
	if err != nil && errors.Is(context.Cause(ctx), errRetired) {
		return frame{}, errRetired
	}
	return response, err
}

// retire lets the calls that are under way be answered, and then ends.
func (l *link) retire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.retired = true
	l.outdate()
	l.endRetiredLocked()
}

func (l *link) endRetiredLocked() {
	if l.retired && len(l.calls) == 0 {
		l.lose(errRetired)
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
		if f.kind != kindPart {
			delete(l.calls, f.call)
		}
		l.mu.Unlock()
		switch {
		case !known: // its caller waits no longer
		case f.kind != kindPart:
			call.response <- f
		case call.part != nil:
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
