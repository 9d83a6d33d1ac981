package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// ErrLost means that a subscriber could not connect or subscribe to the NATS server, or later lost its
// connection or subscription.
var ErrLost = errors.New("live stream lost")

// SubscriberConfig configures a [Subscriber].
type SubscriberConfig struct {
	// Cluster is the cluster's ID. Required.
	Cluster string
	// Dial connects to the NATS server embedded in the primary. Exactly one of Dial and URL must be set.
	Dial pull.Dialer
	// URL is the address of an external NATS server, as in [ExternalConfig].
	URL string
	// Login holds optional credentials and CA certificates for the external server.
	Login Login
	// Pool, if set, supplies other servers if those in URL are unreachable.
	Pool *ServerPool
	// Troubles tracks the current problems with the external NATS server. The default is a new tracker that
	// logs to Logger.
	Troubles *Troubles
	// Sealer decrypts and authenticates messages. It is required with URL, and not used otherwise.
	Sealer *Sealer
	// Handle is called for each valid message, sequentially and in order. It should pass slow work to other
	// goroutines: while it runs, new messages are buffered up to the Pending limit and then dropped. If it
	// returns an error, [Subscriber.Run] stops with that error. Required.
	Handle func(ctx context.Context, m *Message) error
	// Ready, if set, is called once the NATS server has confirmed the subscription. Fetch earlier transactions
	// from the primary only after this call. Otherwise a transaction that commits between the fetch and the
	// subscription would be missed.
	Ready func()
	// Select, if set, returns the part of the stream to receive, and a channel that is closed when it should be
	// called again. By default the subscriber receives whole pages of all databases. A change of the selection
	// does not call Ready, and may lose the messages that are published meanwhile.
	Select func() (Selection, <-chan struct{})
	// Pending is how many bytes of messages may wait for the Handle callback before further messages are
	// dropped. The default is 64 MiB.
	Pending int
	// Timeout limits connecting and subscribing. The default is 5s.
	Timeout time.Duration
	// PingInterval is how often the NATS server is pinged. [Subscriber.Run] fails after two unanswered pings.
	// The default is 2s.
	PingInterval time.Duration
	// Logger receives reports of dropped and rejected messages. By default nothing is logged.
	Logger *slog.Logger
}

func (c SubscriberConfig) withDefaults() (SubscriberConfig, error) {
	c.Pending = cmp.Or(c.Pending, 64<<20)
	c.Timeout = cmp.Or(c.Timeout, 5*time.Second)
	c.PingInterval = cmp.Or(c.PingInterval, 2*time.Second)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Troubles == nil {
		c.Troubles = NewTroubles(c.URL, c.Logger)
	}
	switch {
	case !validCluster(c.Cluster):
		return c, fmt.Errorf("cluster ID %q may contain only letters, digits, - and _", c.Cluster)
	case c.Handle == nil:
		return c, errors.New("no handler")
	case (c.Dial == nil) == (c.URL == ""):
		return c, errors.New("a dialer or a URL is required")
	case c.URL != "" && (c.Sealer == nil || c.Sealer.cluster != c.Cluster):
		return c, errors.New("no key to decrypt this cluster's messages")
	}
	return c, nil
}

// Subscriber receives the primary's transactions from one NATS server, which is either embedded in the primary
// or external.
type Subscriber struct {
	cfg     SubscriberConfig
	refused atomic.Uint64 // number of messages rejected as corrupt, unauthenticated or otherwise invalid
	dropped atomic.Uint64 // number of messages dropped because cfg.Handle was too slow
}

// NewSubscriber validates cfg and returns a subscriber without connecting.
func NewSubscriber(cfg SubscriberConfig) (*Subscriber, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("create subscriber: %w", err)
	}
	return &Subscriber{cfg: cfg}, nil
}

// Run connects, subscribes and passes messages to the Handle callback. It returns nil when ctx is done, the
// callback's error if the callback fails, and [ErrLost] if the connection or subscription fails.
//
// Run does not reconnect: call it again, and then pull the missed transactions. Handle is never called after
// Run returns. Run must not be called concurrently.
func (s *Subscriber) Run(ctx context.Context) error {
	nc, err := s.connect(ctx)
	if err != nil {
		err = s.lostError(ctx, "connect to live stream", err)
	} else {
		defer nc.Close()
		s.cfg.Troubles.connected()
		if s.cfg.Select != nil {
			err = s.receiveSelected(ctx, nc)
		} else {
			err = s.receive(ctx, nc)
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// lostError wraps err in ErrLost. A failure with an external NATS server is also reported to the operator,
// unless ctx is done.
func (s *Subscriber) lostError(ctx context.Context, op string, err error) error {
	switch {
	case s.cfg.URL == "" || ctx.Err() != nil:
	case errors.Is(err, nats.ErrPermissionViolation):
		s.cfg.Troubles.report(opSubscribe, err, permissionRemedy(s.cfg.Cluster))
	case errors.Is(err, nats.ErrMaxSubscriptionsExceeded):
		s.cfg.Troubles.report(opSubscribe, err, remedyFor(err))
	default:
		s.cfg.Troubles.report(opConnect, err, remedyFor(err))
	}
	return fmt.Errorf("%s: %w: %w", op, ErrLost, err)
}

// resubscribePings is the number of ping intervals for which a subscriber keeps its connection after an error from
// the server.
const resubscribePings = 15

// connect connects once, with automatic reconnection disabled, because only the caller knows which node is
// primary after a disconnect.
func (s *Subscriber) connect(ctx context.Context) (*nats.Conn, error) {
	var retry sync.Once
	opts := []nats.Option{
		nats.Name("lsnode subscriber"), nats.NoReconnect(), nats.Timeout(s.cfg.Timeout),
		nats.PingInterval(s.cfg.PingInterval), nats.MaxPingsOutstanding(2),
		nats.ErrorHandler(func(nc *nats.Conn, _ *nats.Subscription, err error) {
			switch {
			case errors.Is(err, nats.ErrPermissionViolation):
				// The server denied the subscription. Close the connection, or Run would wait forever for messages.
				nc.Close()
			case s.cfg.URL != "" && ctx.Err() == nil && !errors.Is(err, nats.ErrSlowConsumer):
				// The other subscriptions may still deliver. Only a new connection shows whether the cause is gone.
				s.cfg.Troubles.report(opSubscribe, err, remedyFor(err))
				retry.Do(func() { time.AfterFunc(resubscribePings*s.cfg.PingInterval, nc.Close) })
			}
		}),
	}
	if s.cfg.URL != "" {
		return s.cfg.Pool.dial(ctx, s.cfg.Login, s.cfg.URL, s.cfg.Timeout, opts...)
	}
	// cfg.Dial chooses the peer, so the host name in the NATS URL below is only a placeholder. Skip the DNS
	// lookup of that name, which could take longer than a failover.
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return s.cfg.Dial(ctx) }
	opts = append(opts, nats.SkipHostLookup(), nats.SetCustomDialer(ctxDialer{ctx, s.cfg.Timeout, dial}))
	return nats.Connect("nats://node", opts...)
}

// confirm waits until the NATS server has accepted the subscriptions, and then calls Ready. The last argument is
// the error from subscribing, if any.
func (s *Subscriber) confirm(ctx context.Context, nc *nats.Conn, err error) error {
	if err == nil {
		err = flushWithin(nc, s.cfg.Timeout)
	}
	if denied := nc.LastError(); errors.Is(denied, nats.ErrPermissionViolation) {
		// Subscribing and flushing do not fail if the server denies a subscription, so check LastError. The
		// server has sent any denial by the time it answers flushWithin's ping.
		err = denied
	}
	if err != nil {
		return s.lostError(ctx, "subscribe", err)
	}
	if last := nc.LastError(); last == nil || errors.Is(last, nats.ErrSlowConsumer) {
		s.cfg.Troubles.resolve(opSubscribe)
	}
	if s.cfg.Ready != nil {
		s.cfg.Ready()
	}
	return nil
}

// receive subscribes to whole pages of all databases, and passes messages to Handle until the connection is
// lost, Handle fails or ctx is done.
func (s *Subscriber) receive(ctx context.Context, nc *nats.Conn) error {
	sub, err := nc.SubscribeSync(subjectAll(s.cfg.Cluster))
	if err == nil {
		err = sub.SetPendingLimits(-1, s.cfg.Pending)
	}
	if err := s.confirm(ctx, nc, err); err != nil {
		return err
	}
	counted := 0
	for {
		msg, err := sub.NextMsgWithContext(ctx)
		counted = s.countDropped(sub, counted)
		switch {
		case errors.Is(err, nats.ErrSlowConsumer):
			continue
		case err != nil:
			return s.lostError(ctx, "receive live stream", cmp.Or(nc.LastError(), err))
		}
		if err := s.handle(ctx, msg); err != nil {
			return err
		}
	}
}

// handle decodes a message and passes it to Handle. It skips invalid messages, and returns only Handle's error.
func (s *Subscriber) handle(ctx context.Context, msg *nats.Msg) error {
	if isDeltaSubject(msg.Subject) && msg.Sub.Subject == subjectAll(s.cfg.Cluster) {
		return nil // on an external server, the subscription to whole pages also matches the deltas
	}
	m, err := s.read(msg)
	if err != nil {
		// An external NATS server may be shared, and its other clients could flood the log by sending
		// invalid messages. To prevent that, log only the 1st, 2nd, 4th, 8th and so on.
		if n := s.refused.Add(1); n&(n-1) == 0 {
			s.cfg.Logger.Warn("refused a live message", "subject", msg.Subject, "refused", n, "error", err)
		}
		return nil
	}
	return s.cfg.Handle(ctx, m)
}

const cannotKeepUp = "this node cannot keep up with the live stream"

// countDropped logs and counts any newly dropped messages. It takes the subscription's previous total of
// dropped messages and returns the new total.
//
// Watching for nats.ErrSlowConsumer would be unreliable, because the NATS client clears that error as soon as
// its buffer has room.
func (s *Subscriber) countDropped(sub *nats.Subscription, counted int) int {
	n, err := sub.Dropped()
	if err != nil || n == counted {
		// No more messages were dropped, or the subscription has ended.
		return counted
	}
	s.dropped.Add(uint64(n - counted))
	s.cfg.Logger.Warn(cannotKeepUp, "dropped", n-counted)
	return n
}

// read decodes a message, decrypting it first if it came from an external server.
func (s *Subscriber) read(msg *nats.Msg) (*Message, error) {
	db, err := databaseOf(s.cfg.Cluster, msg.Subject)
	if err != nil {
		return nil, err
	}
	if s.cfg.Sealer != nil && s.cfg.URL != "" {
		return s.cfg.Sealer.open(msg.Data, db)
	}
	m, err := decodeMessage(msg.Data, db)
	if err != nil {
		return nil, err
	}
	if m.Header.Database != db {
		return nil, fmt.Errorf("read message: %w: it belongs to database %s", walstream.ErrCorrupt, m.Header.Database)
	}
	return m, nil
}
