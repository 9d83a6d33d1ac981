package worker

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
)

// Handler executes a node's calls in the worker process. Its methods are called concurrently.
type Handler interface {
	// Run executes a pipeline and responds through w. ctx is canceled if the node abandons the call.
	Run(ctx context.Context, t Task, pipeline []byte, w Responder)
	// Drain prepares for the node to give up the primary role. The handler stops acting as primary for new
	// requests, but lets open transactions continue. Drain blocks until those transactions finish or ctx is
	// canceled.
	Drain(ctx context.Context)
	// Forget closes the connections to the database at path, or to all databases if path is empty. A
	// connection that is in use is closed later, when it is released.
	Forget(path string)
}

// Responder sends the worker process's response to one call from the node. A handler either calls Send once, or
// streams with Write and then calls End.
//
// The node relays the response to an SQL client. If that client stops reading a long response, the methods
// block. A Responder is not safe for concurrent use.
type Responder interface {
	// Send sends a complete response. The caller must not modify body afterwards.
	Send(status int, commits bool, body []byte)
	// Write buffers rows and sends them in chunks. If the response is canceled, a few more writes may succeed
	// before Write returns an error.
	Write(rows []byte) (int, error)
	// End completes a response that was sent with Write.
	End()
}

// maxSpare is the number of idle goroutines that are retained for later calls. Reusing a goroutine avoids
// growing a new stack for each call.
const maxSpare = 32

// server is the worker's end of the connection to its node.
type server struct {
	*link
	handler Handler
	work    chan *reply  // passes a call to an idle goroutine
	spare   atomic.Int32 // number of idle goroutines

	mu    sync.Mutex
	calls map[uint32]*reply // guarded by mu
}

// Serve passes the calls that arrive on socket to h, until the connection fails. It returns [io.EOF] if the
// node closed the socket. It does not wait for calls in progress.
func Serve(socket net.Conn, h Handler) error {
	s := &server{link: newLink(socket), handler: h, work: make(chan *reply), calls: map[uint32]*reply{}}
	defer s.close()
	defer close(s.work)
	for {
		f, err := s.receive(maxPayload)
		if err != nil {
			return err
		}
		switch f.kind {
		case kindRun, kindDrain, kindForget:
			s.start(f)
		case kindCancel, kindCredit:
			s.control(f)
		default:
			return fmt.Errorf("%w: kind %d", errMalformed, f.kind)
		}
	}
}

// start runs the call that f requests in another goroutine.
func (s *server) start(f frame) {
	w := &reply{link: s.link, request: f, credits: make(chan struct{}, window), threshold: firstChunk}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	s.mu.Lock()
	s.calls[f.id] = w
	s.mu.Unlock()
	select {
	case s.work <- w:
	default:
		go s.runCalls(w)
	}
}

// control applies a kindCancel or kindCredit frame to its call. It ignores the frame if the call has finished.
func (s *server) control(f frame) {
	s.mu.Lock()
	w := s.calls[f.id]
	s.mu.Unlock()
	switch {
	case w == nil:
	case f.kind == kindCancel:
		w.cancel()
	default:
		select {
		case w.credits <- struct{}{}:
		// Drop a flow-control credit that does not fit in the channel. This should not happen, because the
		// channel has room for one credit per unacknowledged chunk.
		default:
		}
	}
}

// runCalls runs the call w, and then waits for further calls and runs them. It exits when Serve returns, or if
// maxSpare other goroutines are already waiting for a call.
func (s *server) runCalls(w *reply) {
	for w != nil {
		s.run(w)
		if w = nil; s.spare.Add(1) <= maxSpare {
			w = <-s.work
		}
		s.spare.Add(-1)
	}
}

func (s *server) run(w *reply) {
	payload := w.request.data
	w.request.data = nil
	switch w.request.kind {
	case kindDrain:
		s.handler.Drain(w.ctx)
		w.Send(http.StatusOK, false, nil)
	case kindForget:
		s.handler.Forget(string(payload))
		w.Send(http.StatusOK, false, nil)
	default:
		if t, pipeline, err := decodeTask(payload); err != nil {
			w.Send(http.StatusBadRequest, false, []byte(err.Error()))
		} else {
			t.Arrival = w.request.arrival
			s.handler.Run(w.ctx, t, pipeline, w)
		}
	}
	w.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.calls, w.request.id)
}

// firstChunk is the size in bytes of the first chunk of a streamed response. The size then doubles with each
// chunk up to MaxChunk, so that a slow query shows rows early and a fast one needs few frames.
const firstChunk = 4 << 10

// reply holds the worker's state for one request from the node, and sends the response. It implements
// [Responder].
type reply struct {
	link    *link
	request frame
	ctx     context.Context
	cancel  context.CancelFunc
	credits chan struct{} // receives a value for each chunk that the node has consumed

	sent      int    // number of frames sent
	pending   []byte // bytes passed to Write that have not been sent yet
	threshold int    // number of buffered bytes at which Write sends a chunk
}

// Send implements [Responder].
func (w *reply) Send(status int, commits bool, body []byte) {
	head := Head{Status: status, Commits: commits, Length: len(body)}
	for ; len(body) > MaxChunk; body = body[MaxChunk:] {
		if w.sendChunk(head, body[:MaxChunk], true) != nil {
			return
		}
	}
	_ = w.sendChunk(head, body, false) // fails only if the node has abandoned the call or disconnected
}

// cursorHead is the header of a streamed response, whose length is unknown. Its Commits field is false, because
// only read-only requests are streamed.
var cursorHead = Head{Status: http.StatusOK, Length: -1}

// Write implements [Responder].
func (w *reply) Write(p []byte) (n int, err error) {
	for len(w.pending)+len(p)-n >= w.threshold {
		fits := w.threshold - len(w.pending)
		if err := w.sendChunk(cursorHead, append(w.pending, p[n:n+fits]...), true); err != nil {
			return n, err
		}
		n, w.threshold = n+fits, min(2*w.threshold, MaxChunk)
		w.pending = make([]byte, 0, w.threshold)
	}
	w.pending = append(w.pending, p[n:]...)
	return len(p), nil
}

// End implements [Responder].
func (w *reply) End() {
	_ = w.sendChunk(cursorHead, w.pending, false) // fails only if the node has abandoned the call or disconnected
}

// sendChunk sends one chunk of the response body. The first chunk also carries the response header. If the node
// has too many unread chunks, sendChunk waits.
func (w *reply) sendChunk(head Head, chunk []byte, more bool) error {
	f := frame{id: w.request.id, kind: kindLast, data: chunk}
	switch {
	case w.sent == 0:
		f.kind, f.prefix = kindHead, head.encode(more)
	case more:
		f.kind = kindChunk
	}
	if w.sent >= window {
		select {
		case <-w.credits:
		case <-w.ctx.Done():
			return w.ctx.Err()
		case <-w.link.closed:
			return net.ErrClosed
		}
	}
	if w.sent++; !w.link.send(f, nil) {
		return net.ErrClosed
	}
	return nil
}
