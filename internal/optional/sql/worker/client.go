package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
)

// errDisconnected means that the connection to the worker process closed during a call.
var errDisconnected = errors.New("the SQL worker exited")

// client is the node's end of the connection to a worker process. It is safe for concurrent use.
type client struct {
	*link

	mu     sync.Mutex
	lastID uint32
	calls  map[uint32]chan frame // Receives the response of each call in flight; guarded by mu.
}

func newClient(socket net.Conn) *client {
	c := &client{link: newLink(socket), calls: map[uint32]chan frame{}}
	go c.readFrames() // exits when the link is closed
	return c
}

// readFrames passes each frame from the worker to the call that it belongs to. When the connection fails,
// readFrames closes the frames channel of every call in flight.
func (c *client) readFrames() {
	for {
		f, err := c.receive(headSize + MaxChunk)
		if err != nil || !c.deliver(f) {
			break
		}
	}
	c.close()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, frames := range c.calls {
		close(frames)
	}
	c.calls = nil
}

// deliver passes f to its call, or drops f if the call is no longer in flight. It returns false if the call's
// channel is full, which means that the worker has sent more frames than flow control allows.
func (c *client) deliver(f frame) bool {
	c.mu.Lock()
	frames := c.calls[f.id]
	c.mu.Unlock()
	select {
	case frames <- f:
		return true
	default:
		return frames == nil
	}
}

// connected reports whether the connection is still usable.
func (c *client) connected() bool {
	select {
	case <-c.closed:
		return false
	default:
		return true
	}
}

// inFlight returns the number of calls that have neither consumed the last frame of their response nor been
// closed.
func (c *client) inFlight() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls)
}

// call is one request and its response. It implements [io.ReadCloser] for a streamed response body. Close
// may be called concurrently with Read.
type call struct {
	client *client
	ctx    context.Context
	id     uint32
	frames chan frame
	unread []byte // rest of the current chunk
	last   bool   // the current chunk is the last
}

// register allocates a call. The caller must start it with [call.do].
func (c *client) register(ctx context.Context) *call {
	k := &call{client: c, ctx: ctx, frames: make(chan frame, window)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls == nil { // The connection has failed.
		close(k.frames)
		return k
	}
	// Call IDs wrap around, so skip those that are still in use.
	for c.lastID++; c.calls[c.lastID] != nil; {
		c.lastID++
	}
	k.id, c.calls[c.lastID] = c.lastID, k.frames
	return k
}

// do sends the request f and waits for the start of the response. It returns [ErrUnavailable] if it could not
// queue f for sending.
func (k *call) do(f frame) (Response, error) {
	if f.id = k.id; k.ctx.Err() != nil || !k.client.connected() || !k.client.send(f, k.ctx.Done()) {
		k.unregister()
		return Response{}, fmt.Errorf("%w: the request was not sent to the SQL worker", ErrUnavailable)
	}
	f, err := k.next()
	if err == nil && (f.kind != kindHead || len(f.data) < headSize) {
		err = errMalformed
	}
	if err != nil {
		return Response{}, errors.Join(err, k.Close())
	}
	head, more := decodeHead(f.data)
	if k.unread, k.last = f.data[headSize:], !more; k.last {
		k.unregister()
	}
	if k.last && head.Length >= 0 {
		return Response{Head: head, Body: k.unread}, nil
	}
	return Response{Head: head, Rows: k}, nil
}

// next waits for the next frame of the response.
func (k *call) next() (frame, error) {
	select {
	case f, ok := <-k.frames:
		if !ok {
			return f, errDisconnected
		}
		return f, nil
	case <-k.ctx.Done():
		return frame{}, k.ctx.Err()
	}
}

// unregister removes the call from the client's table, and reports whether it was still there. It does not
// notify the worker.
func (k *call) unregister() bool {
	c := k.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls[k.id] != k.frames {
		return false
	}
	delete(c.calls, k.id)
	return true
}

// Read implements [io.Reader].
func (k *call) Read(p []byte) (int, error) {
	for len(k.unread) == 0 {
		if k.last {
			return 0, io.EOF
		}
		// Allow the worker to send another chunk. It is safe to ignore a failure, which means that the context
		// is canceled or the connection is closed. The wait for the chunk then returns an error too.
		k.client.send(frame{id: k.id, kind: kindCredit}, k.ctx.Done())
		f, err := k.next()
		if err != nil {
			return 0, fmt.Errorf("read SQL response: %w", err)
		}
		if k.unread, k.last = f.data, f.kind == kindLast; k.last {
			k.unregister()
		}
	}
	n := copy(p, k.unread)
	k.unread = k.unread[n:]
	return n, nil
}

// Close implements [io.Closer]. It interrupts the call if it is still in flight.
func (k *call) Close() error {
	if k.unregister() {
		// Send the cancellation in a goroutine, so that Close does not block if the worker has stalled. The
		// goroutine exits at the latest when the worker is killed.
		go k.client.send(frame{id: k.id, kind: kindCancel}, nil)
	}
	return nil
}
