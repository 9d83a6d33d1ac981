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
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/rawio"
)

var (
	// ErrWrongNode is wrapped when the node at an address is not the expected one.
	ErrWrongNode = errors.New("a different node responds at this address")
	// ErrProtocol is wrapped when the node at an address does not support the requested protocol.
	ErrProtocol = errors.New("no protocol in common")
	// ErrClosed means that the [Mux], or the [Listener] on which Accept was called, has been closed.
	ErrClosed = fmt.Errorf("the node's port is closed: %w", net.ErrClosed)
)

// Config configures a [Mux].
type Config struct {
	// Listen is the TCP and UDP address to listen on. Port 0 selects a free port. The default is
	// "0.0.0.0:7400".
	Listen string
	// Keyring holds the current tokens, which may change at run time. The default is a keyring that contains
	// only Credentials.
	Keyring *secure.Keyring
	// Credentials authenticates a node whose token never changes. It is required if Keyring is nil.
	Credentials *secure.Credentials
	// HandshakeTimeout limits the time from accepting or dialing a connection to the end of its handshake. The
	// default is 5 s.
	HandshakeTimeout time.Duration
	// MaxHandshakes limits the number of accepted connections with an unfinished handshake. The default is 256.
	MaxHandshakes int
	// The AddressCache field names a file that caches the addresses of other nodes, so that a restarted node can find
	// them without DNS. If it is empty, the cache is kept only in memory.
	AddressCache string
	// Outside reports whether this node may be outside the network whose addresses the other nodes advertise, as a read
	// replica may; see [Mux.Detours]. By default it is not.
	Outside func() bool
	// Foreign rejects the members of other clusters. By default, every holder of the token is accepted.
	Foreign *ForeignWatch
	// Logger receives log messages. By default they are discarded.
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

// Handler serves one incoming connection. It owns the connection and must close it or pass ownership on.
// [Mux.Close] also closes the connection, and waits for the handler to return.
type Handler func(conn *Conn)

// Mux accepts and dials a node's connections to other nodes. It is safe for concurrent use.
type Mux struct {
	config    Config
	sockets   network.Network
	tcp       net.Listener
	udp       net.PacketConn
	server    *tls.Config
	pending   *pending
	addresses *addressCache
	wg        sync.WaitGroup // waits for the goroutines of the accept loop, handshakes and handlers
	ctx       context.Context
	cancel    context.CancelFunc

	mu       sync.Mutex
	handlers map[string]Handler // by ALPN; guarded by mu
	conns    map[*Conn]struct{} // open connections that have completed the handshake; guarded by mu
	closed   bool               // guarded by mu
}

// Listen binds the TCP and UDP port and accepts connections until Close. Connections for a protocol without
// a handler are rejected.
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
		config: config, sockets: network.From(ctx), tcp: tcp, udp: udp,
		pending:   newPending(config.MaxHandshakes),
		addresses: loadAddressCache(config.AddressCache),
		handlers:  make(map[string]Handler),
		conns:     make(map[*Conn]struct{}),
	}
	m.server = m.serverConfig()
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.wg.Go(m.acceptLoop)
	return m, nil
}

// Addr returns the TCP address that the mux listens on.
func (m *Mux) Addr() *net.TCPAddr { return m.tcp.Addr().(*net.TCPAddr) }

// NodeID returns this node's ID.
func (m *Mux) NodeID() string { return m.config.Keyring.NodeID() }

// KeyID returns the public identifier of the token that this node currently uses.
func (m *Mux) KeyID() string { return m.config.Keyring.KeyID() }

// PacketConn returns the UDP socket with the same port number. The mux neither authenticates nor encrypts
// its packets; the caller must. Close closes the socket.
func (m *Mux) PacketConn() net.PacketConn { return m.udp }

// Handle registers h for new connections of a protocol. Each connection is handled in its own goroutine. A
// nil h unregisters the protocol, but leaves existing connections open. A handshake that has already agreed on the
// protocol still reaches the previous handler.
func (m *Mux) Handle(alpn string, h Handler) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if h == nil {
		delete(m.handlers, alpn)
		return
	}
	m.handlers[alpn] = h
}

// Close stops listening, closes all incoming and outgoing connections, and waits for the handlers to return.
func (m *Mux) Close() error {
	m.mu.Lock()
	m.closed = true
	conns := slices.Collect(maps.Keys(m.conns))
	m.mu.Unlock()

	m.cancel()
	err := errors.Join(m.tcp.Close(), m.udp.Close())
	m.pending.closeAll()
	for _, c := range conns {
		// Ignore the error. The code that uses a connection must handle losing it at any time.
		_ = c.Close()
	}
	m.wg.Wait()
	if errors.Is(err, net.ErrClosed) {
		err = nil // Calling Close twice is not an error.
	}
	return err
}

// protocols returns the protocols that currently have a handler.
func (m *Mux) protocols() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Keys(m.handlers))
}

// acceptLoop accepts connections until the listener is closed. It treats other errors, such as running out
// of file descriptors, as temporary and retries with backoff.
func (m *Mux) acceptLoop() {
	retry := backoff.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		conn, err := m.tcp.Accept()
		if err == nil {
			retry.Reset()
			done := m.pending.add(conn)
			m.wg.Go(func() { m.serveConn(conn, done) })
			continue
		}
		if m.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return
		}
		m.config.Logger.Warn("accept node connection", "error", err, "retry_in", retry.Peek())
		retry.Wait(m.ctx)
	}
}

// serveConn performs the handshake of an accepted connection and runs its handler.
func (m *Mux) serveConn(tcp net.Conn, done func()) {
	m.mu.Lock()
	atAccept := maps.Clone(m.handlers)
	m.mu.Unlock()
	conn, err := m.handshake(m.ctx, tcp, tls.Server(&batchConn{Conn: rawio.Wrap(tcp)}, m.server), false)
	done()
	if err != nil {
		// Log at debug level, because anyone who can reach the port can trigger this message.
		m.config.Logger.Debug("refuse connection", "from", tcp.RemoteAddr().String(), "error", err)
		return
	}
	m.mu.Lock()
	handler := m.handlers[conn.Protocol()]
	m.mu.Unlock()
	if handler == nil { // It was unregistered during the handshake, but the peer may already have sent a request.
		handler = atAccept[conn.Protocol()]
	}
	if handler == nil {
		_ = conn.Close()
		return
	}
	handler(conn)
}

// isNoProtocolAlert reports whether a handshake failed because the peer does not support the protocol. It
// compares error text because crypto/tls does not export the type of received alerts.
func isNoProtocolAlert(err error) bool {
	var remote *net.OpError
	return errors.As(err, &remote) && remote.Op == "remote error" && remote.Err.Error() == tls.AlertError(120).Error()
}

// mayBeHTTP reports whether a handshake failed as it does with an HTTP or HTTPS server. A node that is starting or
// stopping can cause some of the same errors. The default HTTP port listens only on loopback, so from another host
// the dial fails before any handshake.
func mayBeHTTP(hostport string, err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" && strings.HasSuffix(hostport, ":7480") {
		return true
	}
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	return plain || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || isNoProtocolAlert(err)
}

// isLoopback reports whether hostport evidently names this host's loopback interface.
func isLoopback(hostport string) bool {
	host, _, _ := net.SplitHostPort(hostport)
	return host == "localhost" || host == "127.0.0.1" || host == "::1"
}

// Dial connects to a node and returns after the handshake. From then on the connection is independent of
// ctx. The address is "host:port", or "ID@host:port" to require a specific node; in that case Dial also
// tries the node's last known addresses.
//
// If the peer rejects the current token, Dial tries the other accepted tokens. The error wraps
// [secure.ErrKeyID] if the peer rejects them all.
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
		// An address without a node ID may have been typed by a person.
		if conn, err = m.dialNode(ctx, "", hostport, alpn); mayBeHTTP(hostport, err) {
			err = fmt.Errorf("%w; this may be an HTTP port: --peers needs a node's --listen address (port 7400 by default), "+
				"not its --http address", err)
		} else if errors.Is(err, syscall.ECONNREFUSED) && !isLoopback(hostport) {
			err = fmt.Errorf("%w; if the node is running, its --listen address may be localhost only", err)
		}
	} else {
		conn, err = m.dialWithFallback(ctx, nodeID, hostport, alpn)
		m.addresses.recordDial(nodeID, err != nil && !isNoProtocolAlert(err))
	}
	if isNoProtocolAlert(err) {
		return nil,
			fmt.Errorf("dial node %s: %w: it does not accept %s because it runs a different lsnode version or is still "+
				"starting, or stopping (%w)", address,
				ErrProtocol, alpn, err)
	}
	if err != nil {
		return nil, fmt.Errorf("dial node %s: %w", address, err)
	}
	return conn, nil
}

// dial makes a single attempt to open a TLS connection to hostport, using the credentials in config.
func (m *Mux) dial(ctx context.Context, hostport string, config *tls.Config) (*Conn, error) {
	dialer := net.Dialer{KeepAliveConfig: keepAlive(), Timeout: ConnectTimeout(ctx)}
	tcp, err := m.sockets.Dial(ctx, dialer, hostport)
	if err != nil {
		return nil, err
	}
	config.NextProtos = append(config.NextProtos, m.config.Foreign.Offer()...)
	return m.handshake(ctx, tcp, tls.Client(&batchConn{Conn: rawio.Wrap(tcp)}, config), true)
}

// handshake authenticates either end of a TCP connection and returns it as a Conn. It closes the connection
// on error.
func (m *Mux) handshake(ctx context.Context, tcp net.Conn, conn *tls.Conn, dialled bool) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, m.config.HandshakeTimeout)
	defer cancel()
	// TCP_NODELAY is not set here, because Go enables it by default.
	c, err := m.authenticate(ctx, tcp, conn, dialled)
	if err != nil {
		_ = tcp.Close() // The handshake error is returned, so ignore this one.
		return nil, err
	}
	return c, nil
}

func (m *Mux) authenticate(ctx context.Context, tcp net.Conn, conn *tls.Conn, dialled bool) (*Conn, error) {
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
		dialled: dialled, unregister: m.unregister,
	}
	if err := m.checkCluster(c); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, ErrClosed
	}
	// A token rotation may have removed this token from the keyring during the handshake.
	if !m.config.Keyring.Accepts(c.keyID) {
		return nil, fmt.Errorf("accept connection: %w", secure.ErrKeyID)
	}
	m.conns[c] = struct{}{}
	m.addresses.record(c)
	return c, nil
}

func (m *Mux) unregister(c *Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.conns, c)
}

// bind binds the same port for TCP and UDP. With port 0, the port chosen for TCP may already be in use for
// UDP, in which case bind retries up to ten times.
func bind(ctx context.Context, address string) (net.Listener, net.PacketConn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, nil, err
	}
	sockets := network.From(ctx)
	for attempt := 0; ; attempt++ {
		tcp, err := sockets.Listen(ctx, net.ListenConfig{KeepAliveConfig: keepAlive()}, address)
		if err != nil {
			return nil, nil, err
		}
		udp, err := sockets.ListenPacket(ctx, net.JoinHostPort(host, strconv.Itoa(tcp.Addr().(*net.TCPAddr).Port)))
		if err == nil {
			return tcp, udp, nil
		}
		if err = errors.Join(err, tcp.Close()); port != "0" || attempt == 10 {
			return nil, nil, err
		}
	}
}

// keepAlive returns TCP keep-alive settings that detect a dead host on an idle connection within about six
// seconds.
func keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: 3 * time.Second, Interval: time.Second, Count: 3}
}

var _ io.Closer = (*Mux)(nil)
