package listener

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
)

// Inbox is a [net.Listener] that accepts the connections passed to Offer. It is safe for concurrent use.
type Inbox struct {
	conns chan net.Conn
	once  sync.Once
	done  chan struct{} // closed by Close
}

// NewInbox returns an empty Inbox.
func NewInbox() *Inbox { return &Inbox{conns: make(chan net.Conn), done: make(chan struct{})} }

// Offer blocks until Accept has received conn. If the inbox is closed first, Offer closes conn.
func (b *Inbox) Offer(conn net.Conn) {
	select {
	case b.conns <- conn:
	case <-b.done:
		_ = conn.Close()
	}
}

// Serve passes the HTTP requests on the inbox's connections to h, and logs connection errors at debug level.
// When ctx is done, it closes the inbox and its connections and returns nil.
func (b *Inbox) Serve(ctx context.Context, h http.Handler, log *slog.Logger) error {
	server := &http.Server{Handler: h, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(b); ctx.Err() == nil {
		return err
	}
	return nil
}

// Accept implements [net.Listener].
func (b *Inbox) Accept() (net.Conn, error) {
	select {
	case conn := <-b.conns:
		return conn, nil
	case <-b.done:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (b *Inbox) Close() error {
	b.once.Do(func() { close(b.done) })
	return nil
}

// Addr implements [net.Listener].
func (b *Inbox) Addr() net.Addr { return address{} }

type address struct{}

func (address) Network() string { return "lsnode" }
func (address) String() string  { return "the node-to-node port" }
