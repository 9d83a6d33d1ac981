package rpc

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/vtime"
)

const (
	// maxInFlight limits the concurrent requests per connection. At the limit, the server stops reading from
	// the connection.
	maxInFlight = 256
	// maxTimeout caps the timeout of a request, and also applies to a request without one.
	maxTimeout = time.Minute
	// writeTimeout limits each write. The connection is closed if it expires.
	writeTimeout = 5 * time.Second
)

// Method handles a request and returns a result to be marshaled as JSON. The from argument is the caller's
// node ID, authenticated by its certificate. ctx is canceled when the request's timeout expires, the
// connection is lost, or the server's context is done. A Method is called concurrently.
type Method func(ctx context.Context, from string, body []byte) (any, error)

// Parts is the result type of a method that streams its response. Each value is sent as soon as it is yielded.
// A final response with the body null follows the last value. An error ends the stream. Clients receive the
// parts with [Client.CallParts].
type Parts iter.Seq2[any, error]

// Server dispatches requests to registered methods. It is safe for concurrent use.
type Server struct {
	logger *slog.Logger

	mu      sync.RWMutex
	methods map[string]Method // guarded by mu
}

// NewServer returns a server without methods.
func NewServer(logger *slog.Logger) *Server {
	return &Server{logger: logger, methods: make(map[string]Method)}
}

// Handle registers m under name. A nil m unregisters the method.
func (s *Server) Handle(name string, m Method) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m == nil {
		delete(s.methods, name)
		return
	}
	s.methods[name] = m
}

// Serve handles requests on conn until the connection closes or ctx is done. The from argument is the
// peer's node ID. Serve closes conn and waits for all running methods before it returns.
func (s *Server) Serve(ctx context.Context, conn net.Conn, from string) {
	ctx, cancel := context.WithCancel(ctx)
	c := &serverConn{server: s, conn: conn, from: from, slots: make(chan struct{}, maxInFlight)}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })

	err := c.readLoop(ctx)
	cancel()
	stop()
	_ = conn.Close()
	c.wg.Wait()
	if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		s.logger.Debug("end connection", "protocol", Protocol, "from", from, "error", err)
	}
}

// serverConn is the server side of one connection.
type serverConn struct {
	server *Server
	conn   net.Conn
	from   string
	slots  chan struct{} // semaphore for in-flight requests
	wg     sync.WaitGroup

	writeMu vtime.Mutex // held during a write
}

func (c *serverConn) readLoop(ctx context.Context) error {
	r := bufio.NewReader(c.conn)
	for {
		f, err := readFrame(r)
		if err != nil {
			return err
		}
		if f.kind != kindRequest {
			return fmt.Errorf("%w: kind %d sent to a server", ErrFrame, f.kind)
		}
		select {
		case c.slots <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		c.wg.Go(func() {
			defer func() { <-c.slots }()
			c.handle(ctx, f)
		})
	}
}

// handle runs one request and sends the response.
func (c *serverConn) handle(ctx context.Context, request frame) {
	timeout := request.timeout
	if timeout <= 0 || timeout > maxTimeout {
		timeout = maxTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	response := frame{kind: kindResponse, call: request.call}
	body, err := c.call(ctx, request)
	if err == nil && headSize+len(body) > MaxFrame {
		err = fmt.Errorf("respond to %s: %w", request.name, ErrTooLarge)
	}
	if err != nil {
		response.kind = kindError
		response.name, body = errorText(err)
	}
	response.body = body
	if err := c.send(response); err != nil {
		_ = c.conn.Close() // Close the connection, so that the caller does not wait for a response that was never sent.
	}
}

// call runs the requested method. It turns a panic into an error, because a crash would also stop
// replication, which runs in the same process.
func (c *serverConn) call(ctx context.Context, request frame) (body []byte, err error) {
	c.server.mu.RLock()
	method := c.server.methods[request.name]
	c.server.mu.RUnlock()
	if method == nil {
		return nil, Errorf(CodeUnknownMethod, "no method %q", request.name)
	}
	defer func() {
		if p := recover(); p != nil {
			c.server.logger.Error("method panicked", "method", request.name, "panic", p, "stack", string(debug.Stack()))
			err = Errorf(CodeInternal, "method %s panicked: %v", request.name, p)
		}
	}()
	result, err := method(ctx, c.from, request.body)
	if err != nil {
		return nil, err
	}
	parts, ok := result.(Parts)
	if !ok {
		return json.Marshal(result)
	}
	for part, err := range parts {
		if err != nil {
			return nil, err
		}
		if body, err = json.Marshal(part); err != nil {
			return nil, err
		}
		if err := c.send(frame{kind: kindPart, call: request.call, body: body}); err != nil {
			return nil, err
		}
	}
	return json.Marshal(nil)
}

// send writes one frame.
func (c *serverConn) send(f frame) error {
	data, err := appendFrame(nil, f)
	if err != nil {
		return err
	}
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if err := c.conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err = c.conn.Write(data)
	return err
}

// errorText returns the code and message with which err is sent to the caller.
func errorText(err error) (code string, text []byte) {
	if code = Code(err); code == "" || len(code) > maxName {
		code = CodeInternal
	}
	text = []byte(err.Error())
	return code, text[:min(len(text), 64<<10)]
}

// Decode unmarshals a request body into v. On failure it returns an [Error] with [CodeBadRequest].
func Decode(body []byte, v any) error {
	if err := json.Unmarshal(body, v); err != nil {
		return Errorf(CodeBadRequest, "decode request: %v", err)
	}
	return nil
}
