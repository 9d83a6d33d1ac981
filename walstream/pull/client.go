package pull

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// Dialer returns a new connection to a node, authenticated already. It gives up
// when ctx ends.
type Dialer func(ctx context.Context) (net.Conn, error)

// ClientConfig configures a [Client].
type ClientConfig struct {
	// Dial connects to the node to pull from. Required.
	Dial Dialer
	// Stall is how long one frame may take to get through. It must be longer
	// than the server's PingInterval. Default 30s.
	Stall time.Duration
	// Logger gets what is tried again. Default: nothing is logged.
	Logger *slog.Logger
}

// Client pulls from one node. Many calls may run at once, each on a connection of its own. After a
// [Client.Since] that does not follow, the connection stays for a moment, for the next one: a follower of a thousand
// databases asks for each when a term begins, and a handshake costs more than the answer.
type Client struct {
	cfg ClientConfig

	mu   sync.Mutex
	idle map[*link]*time.Timer // with what closes each; guarded by mu
}

// idleFor is how long a connection waits for the next request.
const idleFor = 500 * time.Millisecond

// NewClient returns a client; it doesn't connect. cfg.Dial must be set.
func NewClient(cfg ClientConfig) *Client {
	cfg.Stall = cmp.Or(cfg.Stall, 30*time.Second)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Client{cfg: cfg, idle: map[*link]*time.Timer{}}
}

// Heads returns where the node's log stands, for all its databases.
func (c *Client) Heads(ctx context.Context) ([]Head, error) {
	var heads []Head
	err := c.request(ctx, frameHeads, nil, func(l *link) error {
		for {
			t, payload, err := l.receive(maxControl)
			switch {
			case err != nil:
				return err
			case t == frameEnd:
				return nil
			case t == frameError:
				return decodeError(payload)
			case t != frameHead || len(heads) == maxHeads:
				return fmt.Errorf("%w: frame of type %d after %d heads", ErrProtocol, t, len(heads))
			}
			h, err := decodeHead(payload)
			if err != nil {
				return err
			}
			heads = append(heads, h)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("ask for positions: %w", err)
	}
	return heads, nil
}

// maxHeads bounds what a peer can make Heads hold.
const maxHeads = 1 << 16

// request connects, sends one request and lets answer take it from there. The connection is closed afterwards, or when
// ctx ends, whose error is then returned.
func (c *Client) request(ctx context.Context, t frameType, payload []byte, answer func(l *link) error) error {
	l, err := c.connect(ctx, t, payload)
	if err != nil {
		return err
	}
	defer l.conn.Close()
	return within(ctx, l, answer)
}

// requestAgain is request on a connection that an earlier one has left, if there is one, and leaves it in turn.
func (c *Client) requestAgain(ctx context.Context, t frameType, payload []byte, answer func(*link) error) (err error) {
	l := c.takeIdle()
	if l != nil && within(ctx, l, func(l *link) error { return begin(l, t, payload) }) != nil {
		l.conn.Close() // as a node of an earlier version has done after its one answer
		l = nil
	}
	if l == nil {
		if l, err = c.connect(ctx, t, payload); err != nil {
			return err
		}
	}
	if err := within(ctx, l, answer); err != nil {
		l.conn.Close()
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle[l] = time.AfterFunc(idleFor, func() {
		c.mu.Lock()
		delete(c.idle, l)
		c.mu.Unlock()
		l.conn.Close()
	})
	return nil
}

// takeIdle returns a connection that waits for a request, or nil.
func (c *Client) takeIdle() *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	for l, closer := range c.idle {
		if closer.Stop() {
			delete(c.idle, l)
			return l
		}
	}
	return nil
}

// connect returns a new connection on which a request was sent.
func (c *Client) connect(ctx context.Context, t frameType, payload []byte) (*link, error) {
	conn, err := c.cfg.Dial(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	l := newLink(conn, c.cfg.Stall)
	if err := within(ctx, l, func(l *link) error { return begin(l, t, payload) }); err != nil {
		conn.Close()
		return nil, err
	}
	return l, nil
}

// within does something on a connection, which is closed if ctx ends meanwhile.
func within(ctx context.Context, l *link, do func(*link) error) error {
	defer context.AfterFunc(ctx, func() { l.conn.Close() })()
	err := do(l)
	if ctx.Err() != nil && err != nil && err != errStopped { // a walk that was left must not go on
		return context.Cause(ctx)
	}
	return err
}

// begin sends a request, and agrees on the version.
func begin(l *link, t frameType, payload []byte) error {
	// The request goes out with the hello: no round trip for the version alone.
	if err := l.send(frameHello, encodeHello(protocolVersion, protocolVersion)); err != nil {
		return err
	}
	if err := l.sendNow(t, payload); err != nil {
		return err
	}
	hello, err := l.expect(frameHello, maxControl)
	if err != nil {
		return err
	}
	from, to, err := decodeHello(hello)
	if err == nil && (from != protocolVersion || to != protocolVersion) {
		err = fmt.Errorf("%w: node speaks pull protocol %d to %d, this program %d: upgrade the older one",
			walstream.ErrVersion, from, to, protocolVersion)
	}
	return err
}

// errStopped ends a walk because its consumer wants no more.
var errStopped = errors.New("stopped")
