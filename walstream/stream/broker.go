package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/lsnode/lsnode/walstream/internal/wire"
)

// BrokerConfig configures a [Broker].
type BrokerConfig struct {
	// MaxPending limits the number of bytes buffered for a follower that is falling behind. Once the buffer is
	// three quarters full, messages to that follower are dropped. The default is 32 MiB.
	MaxPending int64
	// StallTimeout is how long one write to a follower may take before its
	// connection is closed. Default 5s.
	StallTimeout time.Duration
	// Logger receives the NATS server's log messages. By default nothing is logged.
	Logger *slog.Logger
}

// brokerPing is how often an idle follower is pinged. Its connection is closed after two unanswered pings.
const brokerPing = 2 * time.Second

// ErrClosed means that the broker has been closed.
var ErrClosed = errors.New("closed")

// Broker is an embedded NATS server that does not listen on a port. Followers' connections, already
// authenticated, are passed to [Broker.ServeConn], and the primary connects with [Broker.Publisher]. A Broker
// does not store messages. It is safe for concurrent use.
type Broker struct {
	cfg BrokerConfig
	srv *server.Server

	ctx    context.Context // canceled by Close, which ends all connections
	cancel context.CancelCauseFunc

	mu     sync.Mutex     // prevents ServeConn from starting concurrently with Close
	served sync.WaitGroup // counts the running ServeConn calls, for which Close waits
}

// NewBroker starts an embedded NATS server, which runs until Close.
func NewBroker(cfg BrokerConfig) (*Broker, error) {
	cfg.MaxPending = cmp.Or(cfg.MaxPending, 32<<20)
	cfg.StallTimeout = cmp.Or(cfg.StallTimeout, 5*time.Second)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	srv, err := server.NewServer(&server.Options{
		ServerName:          "lsnode",
		DontListen:          true,
		NoSigs:              true,
		NoLog:               true, // logging is enabled by SetLoggerV2 below
		NoSystemAccount:     true, // lsnode does not use the statistics and timers of NATS's system account
		NoHeaderSupport:     true,
		MaxPayload:          wire.MaxMessage,
		MaxPending:          cfg.MaxPending,
		WriteDeadline:       cfg.StallTimeout,
		PingInterval:        brokerPing,
		MaxPingsOut:         2,
		MaxClosedClients:    16,
		NoFastProducerStall: true, // drop messages for a slow follower instead of slowing the publisher
	})
	if err != nil {
		return nil, fmt.Errorf("create message broker: %w", err)
	}
	srv.SetLoggerV2(&brokerLog{cfg.Logger}, false, false, false)
	srv.Start()
	if !srv.ReadyForConnections(10 * time.Second) {
		srv.Shutdown()
		return nil, errors.New("start message broker: not ready after 10s")
	}
	b := &Broker{cfg: cfg, srv: srv}
	b.ctx, b.cancel = context.WithCancelCause(context.Background())
	return b, nil
}

// ServeConn serves one follower's connection until the connection ends, the broker is closed or ctx is done. It
// then closes the connection and returns the reason, or nil if the connection ended normally. It blocks, so
// call it in the connection's own goroutine.
func (b *Broker) ServeConn(ctx context.Context, conn net.Conn) error {
	if !b.registerConn() {
		return errors.Join(fmt.Errorf("serve follower: broker: %w", ErrClosed), conn.Close())
	}
	defer b.served.Done()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(b.ctx, func() { cancel(context.Cause(b.ctx)) })
	defer stop()
	inner, err := b.srv.InProcessConn()
	if err != nil {
		return errors.Join(fmt.Errorf("serve follower: %w", err), conn.Close())
	}
	if err := relay(ctx, conn, inner, b.cfg.StallTimeout); err != nil {
		return fmt.Errorf("serve follower %s: %w", conn.RemoteAddr(), err)
	}
	return nil
}

// Close closes all connections, shuts down the server and waits for both to finish. It is idempotent.
func (b *Broker) Close() error {
	b.mu.Lock()
	b.cancel(ErrClosed)
	b.mu.Unlock()
	b.srv.Shutdown()
	b.srv.WaitForShutdown()
	b.served.Wait()
	return nil
}

func (b *Broker) registerConn() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx.Err() != nil {
		return false
	}
	b.served.Add(1)
	return true
}

// brokerLog adapts the NATS server's logger to slog. It logs the server's notices, such as those about startup,
// shutdown and slow clients, at debug level.
type brokerLog struct{ to *slog.Logger }

func (l *brokerLog) log(level slog.Level, format string, v []any) {
	if l.to.Enabled(context.Background(), level) {
		l.to.Log(context.Background(), level, "message broker: "+fmt.Sprintf(format, v...))
	}
}

// Noticef logs a notice of the NATS server at debug level.
func (l *brokerLog) Noticef(format string, v ...any) { l.log(slog.LevelDebug, format, v) }

// Warnf logs a warning of the NATS server at warning level.
func (l *brokerLog) Warnf(format string, v ...any) { l.log(slog.LevelWarn, format, v) }

// Fatalf logs a fatal error of the NATS server at error level. It does not exit.
func (l *brokerLog) Fatalf(format string, v ...any) { l.log(slog.LevelError, format, v) }

// Errorf logs an error of the NATS server at warning level.
func (l *brokerLog) Errorf(format string, v ...any) { l.log(slog.LevelWarn, format, v) }

// Debugf logs a debug message of the NATS server at debug level.
func (l *brokerLog) Debugf(format string, v ...any) { l.log(slog.LevelDebug, format, v) }

// Tracef logs a trace message of the NATS server at debug level.
func (l *brokerLog) Tracef(format string, v ...any) { l.log(slog.LevelDebug, format, v) }
