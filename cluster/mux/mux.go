package mux

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/secure"
)

var (
	// ErrWrongNode is wrapped when another node than the one meant answers at an
	// address.
	ErrWrongNode = errors.New("another node answers at this address")
	// ErrProtocol is wrapped when the node at an address does not speak the
	// protocol that was asked for.
	ErrProtocol = errors.New("no protocol in common")
	// ErrClosed is wrapped by calls after [Mux.Close].
	ErrClosed = fmt.Errorf("the node's port is closed: %w", net.ErrClosed)
)

// Config says where and how nodes are talked to.
type Config struct {
	// Listen is the address to listen on, TCP and UDP; port 0 means a free one.
	// Default "0.0.0.0:7400".
	Listen string
	// Keyring has the tokens to go by, at each moment. Default: that of Credentials.
	Keyring *secure.Keyring
	// Credentials prove the token, where it never changes. No default.
	Credentials *secure.Credentials
	// HandshakeTimeout bounds the time from accepting or dialling a connection
	// to the end of its handshake. Default 5 s.
	HandshakeTimeout time.Duration
	// MaxHandshakes bounds how many accepted connections may be without a
	// finished handshake. Default 256.
	MaxHandshakes int
	// Places is the path of a file that keeps where the others were found, for a start without a
	// name server. Default none.
	Places string
	// Logger gets what happens. Default none.
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	c.Listen = cmp.Or(c.Listen, "0.0.0.0:7400")
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, 5*time.Second)
	c.MaxHandshakes = cmp.Or(c.MaxHandshakes, 256)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Keyring == nil && c.Credentials != nil {
		c.Keyring = secure.RingOf(c.Credentials)
	}
	return c
}

// Handler talks to a peer. It owns the connection and closes it, or gives it to
// someone who does. [Mux.Close] closes it as well, and waits for the handler.
type Handler func(conn *Conn)

// Mux is a node's port. Its methods are safe for concurrent use.
type Mux struct {
	config  Config
	tcp     net.Listener
	udp     net.PacketConn
	server  *tls.Config
	pending *pending
	places  *whereabouts
	wg      sync.WaitGroup // the accept loop, handshakes and handlers
	ctx     context.Context
	cancel  context.CancelFunc

	mu       sync.Mutex
	handlers map[string]Handler // by ALPN; guarded by mu
	conns    map[*Conn]struct{} // accepted and dialled, open; guarded by mu
	closed   bool               // guarded by mu
}

// Listen binds the port, TCP and UDP, and accepts connections until Close. What
// has no handler yet is refused.
func Listen(ctx context.Context, config Config) (*Mux, error) {
	config = config.withDefaults()
	if config.Keyring == nil {
		return nil, errors.New("listen for nodes: no credentials")
	}
	tcp, udp, err := bind(ctx, config.Listen)
	if err != nil {
		return nil, fmt.Errorf("listen for nodes: %w", err)
	}
	m := &Mux{
		config: config, tcp: tcp, udp: udp,
		pending:  newPending(config.MaxHandshakes),
		places:   recall(config.Places),
		handlers: make(map[string]Handler),
		conns:    make(map[*Conn]struct{}),
	}
	m.server = config.Keyring.ServerConfig(m.protocols)
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.wg.Go(m.acceptLoop)
	return m, nil
}

// Addr returns the TCP address that is listened on.
func (m *Mux) Addr() *net.TCPAddr { return m.tcp.Addr().(*net.TCPAddr) }

// NodeID returns this node's ID.
func (m *Mux) NodeID() string { return m.config.Keyring.NodeID() }

// KeyID returns the public name of the token that this node uses now.
func (m *Mux) KeyID() string { return m.config.Keyring.KeyID() }

// PacketConn returns the UDP socket of the same port number. Nothing here
// protects it: whoever uses it encrypts. It is closed by Close.
func (m *Mux) PacketConn() net.PacketConn { return m.udp }

// Handle sets the handler for a protocol from now on. Each connection gets a
// goroutine of its own. A nil handler takes it away; connections that are open
// stay.
func (m *Mux) Handle(alpn string, h Handler) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if h == nil {
		delete(m.handlers, alpn)
		return
	}
	m.handlers[alpn] = h
}

// Close stops listening, closes all connections, accepted and dialled, and
// waits for all handlers.
func (m *Mux) Close() error {
	m.mu.Lock()
	m.closed = true
	conns := slices.Collect(maps.Keys(m.conns))
	m.mu.Unlock()

	m.cancel()
	err := errors.Join(m.tcp.Close(), m.udp.Close())
	m.pending.closeAll()
	for _, c := range conns {
		_ = c.Close() // it is given up; what was said on it is its protocol's matter
	}
	m.wg.Wait()
	if errors.Is(err, net.ErrClosed) {
		err = nil // closed before
	}
	return err
}

// protocols returns what is spoken here right now.
func (m *Mux) protocols() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Keys(m.handlers))
}

// acceptLoop accepts until the listener is closed. Other errors (no more file
// descriptors, say) pass: it tries again after a moment.
func (m *Mux) acceptLoop() {
	var delay time.Duration
	for {
		conn, err := m.tcp.Accept()
		if err == nil {
			delay = 0
			done := m.pending.add(conn)
			m.wg.Go(func() { m.welcome(conn.(*net.TCPConn), done) })
			continue
		}
		if m.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return
		}
		delay = min(max(2*delay, 5*time.Millisecond), time.Second)
		m.config.Logger.Warn("accept node connection", "error", err, "retry_in", delay)
		select {
		case <-time.After(delay):
		case <-m.ctx.Done():
		}
	}
}

// welcome does the handshake of an accepted connection and runs its handler.
func (m *Mux) welcome(tcp *net.TCPConn, done func()) {
	conn, err := m.handshake(m.ctx, tcp, tls.Server(&wire{Conn: tcp}, m.server), false)
	done()
	if err != nil {
		// Anyone who can reach the port can cause this line: not above debug.
		m.config.Logger.Debug("refuse connection", "from", tcp.RemoteAddr().String(), "error", err)
		return
	}
	m.mu.Lock()
	handler := m.handlers[conn.Protocol()]
	m.mu.Unlock()
	if handler == nil { // taken away during the handshake
		_ = conn.Close()
		return
	}
	handler(conn)
}

// noProtocol tells whether a handshake ended since the other side does not know the
// protocol. The alert's type is not exported: what it says has to do.
func noProtocol(err error) bool {
	var remote *net.OpError
	return errors.As(err, &remote) && remote.Op == "remote error" && remote.Err.Error() == tls.AlertError(120).Error()
}

// Dial connects to a node ("host:port", or "ID@host:port" for that node alone, which
// may also be where it was last) and returns when the handshake is done. The connection does not depend on ctx
// afterwards. A node that refuses the token that is used, is tried with the others
// that are accepted; [secure.ErrKeyID] is wrapped if it refuses them all.
func (m *Mux) Dial(ctx context.Context, address, alpn string) (*Conn, error) {
	nodeID, hostport, err := SplitAddress(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, m.config.HandshakeTimeout)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()

	var conn *Conn
	if nodeID == "" {
		conn, err = m.call(ctx, "", hostport, alpn)
	} else {
		conn, err = m.reach(ctx, nodeID, hostport, alpn)
	}
	if noProtocol(err) {
		return nil,
			fmt.Errorf("dial node %s: %w: it speaks no %s: its lsnode is of another version, or not that far yet (%w)", address,
				ErrProtocol, alpn, err)
	}
	if err != nil {
		return nil, fmt.Errorf("dial node %s: %w", address, err)
	}
	return conn, nil
}

// dial is one attempt with one token.
func (m *Mux) dial(ctx context.Context, hostport string, config *tls.Config) (*Conn, error) {
	dialer := net.Dialer{KeepAliveConfig: keepAlive()}
	raw, err := dialer.DialContext(ctx, "tcp", hostport)
	if err != nil {
		return nil, err
	}
	tcp := raw.(*net.TCPConn)
	return m.handshake(ctx, tcp, tls.Client(&wire{Conn: tcp}, config), true)
}

// handshake makes a Conn of either end of a TCP connection, which it closes on
// an error.
func (m *Mux) handshake(ctx context.Context, tcp *net.TCPConn, conn *tls.Conn, dialled bool) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, m.config.HandshakeTimeout)
	defer cancel()
	// TCP_NODELAY is what Go sets by itself.
	c, err := m.identify(ctx, tcp, conn, dialled)
	if err != nil {
		_ = tcp.Close() // the handshake's error is the one that counts
		return nil, err
	}
	return c, nil
}

func (m *Mux) identify(ctx context.Context, tcp *net.TCPConn, conn *tls.Conn, dialled bool) (*Conn, error) {
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, secure.Explain(err)
	}
	state := conn.ConnectionState()
	peer, err := secure.PeerID(state)
	if err != nil {
		return nil, err
	}
	c := &Conn{
		Conn: conn, tcp: tcp, peer: peer, protocol: state.NegotiatedProtocol, keyID: secure.ConnectionKeyID(state),
		dialled: dialled, forget: m.forget,
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, ErrClosed
	}
	if !m.config.Keyring.Accepts(c.keyID) { // any more, since the handshake began
		return nil, fmt.Errorf("accept connection: %w", secure.ErrKeyID)
	}
	m.conns[c] = struct{}{}
	m.places.note(c)
	return c, nil
}

func (m *Mux) forget(c *Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.conns, c)
}

// bind takes a port for TCP and UDP both. If any free one will do, the one that
// TCP got may be taken for UDP: then another is tried.
func bind(ctx context.Context, address string) (net.Listener, net.PacketConn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, nil, err
	}
	listen := net.ListenConfig{KeepAliveConfig: keepAlive()}
	for attempt := 0; ; attempt++ {
		tcp, err := listen.Listen(ctx, "tcp", address)
		if err != nil {
			return nil, nil, err
		}
		udp, err := listen.ListenPacket(ctx, "udp", net.JoinHostPort(host, strconv.Itoa(tcp.Addr().(*net.TCPAddr).Port)))
		if err == nil {
			return tcp, udp, nil
		}
		if err = errors.Join(err, tcp.Close()); port != "0" || attempt == 10 {
			return nil, nil, err
		}
	}
}

// keepAlive finds out within about six seconds that the host at the other end
// of an idle connection is gone.
func keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: 3 * time.Second, Interval: time.Second, Count: 3}
}

var _ io.Closer = (*Mux)(nil)
