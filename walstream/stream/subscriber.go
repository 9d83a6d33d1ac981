package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// ErrLost says that the connection to the message broker ended.
var ErrLost = errors.New("live stream lost")

// SubscriberConfig configures a [Subscriber].
type SubscriberConfig struct {
	// Cluster is the cluster's ID. Required.
	Cluster string
	// Dial connects to the broker of a node. Required, unless URL is given.
	Dial pull.Dialer
	// URL is a NATS server of somebody else, as in [ExternalConfig]. Default: Dial.
	URL string
	// Login is what else that server wants. Default: nothing.
	Login Login
	// Troubles are told what goes wrong with that server. Default: new ones, which only
	// Logger gets.
	Troubles *Troubles
	// Sealer opens messages. Required with URL, not used otherwise.
	Sealer *Sealer
	// Handle gets each message, in order, one at a time. While it runs, messages
	// wait up to Pending; it should pass them on to workers of each database. An
	// error ends Run, which returns it. Required.
	Handle func(ctx context.Context, m *Message) error
	// Ready, if given, is called once the broker has taken the subscription: what
	// is published from then on arrives. Pull what came before after that.
	Ready func()
	// Pending is how many bytes wait for Handle before messages are dropped.
	// Default 64 MiB.
	Pending int
	// Timeout bounds connecting and subscribing. Default 5s.
	Timeout time.Duration
	// PingInterval is how often an idle broker is asked for a sign of life; two
	// missing answers end Run. Default 2s.
	PingInterval time.Duration
	// Logger gets what was dropped and why. Default: nothing is logged.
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
		return c, fmt.Errorf("cluster ID %q: want letters, digits, - and _", c.Cluster)
	case c.Handle == nil:
		return c, errors.New("no handler")
	case (c.Dial == nil) == (c.URL == ""):
		return c, errors.New("want a dialer or a URL")
	case c.URL != "" && (c.Sealer == nil || c.Sealer.cluster != c.Cluster):
		return c, errors.New("no key of this cluster to open messages with")
	}
	return c, nil
}

// Subscriber receives the live stream of one broker.
type Subscriber struct {
	cfg     SubscriberConfig
	refused atomic.Uint64 // messages that were damaged, did not open or were not ours
	dropped atomic.Uint64 // messages for which Handle was too slow: they show as a gap
}

// NewSubscriber checks cfg. It doesn't connect.
func NewSubscriber(cfg SubscriberConfig) (*Subscriber, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("make subscriber: %w", err)
	}
	return &Subscriber{cfg: cfg}, nil
}

// Run connects, subscribes, and hands messages to Handle until ctx ends (it
// returns nil), Handle fails (its error), or the connection can't be made or is
// lost ([ErrLost]). It doesn't reconnect: call it again, and then pull what was
// missed. No handler runs after it returned. One Run at a time.
func (s *Subscriber) Run(ctx context.Context) error {
	nc, err := s.connect(ctx)
	if err != nil {
		err = s.lost(ctx, "connect to live stream", err)
	} else {
		defer nc.Close()
		err = s.receive(ctx, nc)
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// lost returns why there is no live stream, and tells it of a server of somebody else.
func (s *Subscriber) lost(ctx context.Context, doing string, err error) error {
	switch {
	case s.cfg.URL == "" || ctx.Err() != nil:
	case errors.Is(err, nats.ErrPermissionViolation):
		s.cfg.Troubles.tell(toSubscribe, err, allow(s.cfg.Cluster))
	default:
		s.cfg.Troubles.tell(toConnect, err, remedyFor(err))
	}
	return fmt.Errorf("%s: %w: %w", doing, ErrLost, err)
}

// connect connects once; the connection isn't made again when it is lost, since
// only the caller knows who is primary then.
func (s *Subscriber) connect(ctx context.Context) (*nats.Conn, error) {
	opts := []nats.Option{
		nats.Name("lsnode subscriber"), nats.NoReconnect(), nats.Timeout(s.cfg.Timeout),
		nats.PingInterval(s.cfg.PingInterval), nats.MaxPingsOutstanding(2),
		nats.ErrorHandler(func(nc *nats.Conn, _ *nats.Subscription, err error) {
			if errors.Is(err, nats.ErrPermissionViolation) {
				nc.Close() // a subscription that ends so says nothing itself
			}
		}),
	}
	if s.cfg.URL != "" {
		return s.cfg.Login.Dial(ctx, s.cfg.URL, s.cfg.Timeout, opts...)
	}
	// The dialer decides whom this is. To ask a name server could take longer than a failover may.
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return s.cfg.Dial(ctx) }
	opts = append(opts, nats.SkipHostLookup(), nats.SetCustomDialer(boundDialer{ctx, s.cfg.Timeout, dial}))
	return nats.Connect("nats://node", opts...)
}

// subscribe returns once the broker has taken the subscription.
func (s *Subscriber) subscribe(nc *nats.Conn) (*nats.Subscription, error) {
	sub, err := nc.SubscribeSync(subjectAll(s.cfg.Cluster))
	if err == nil {
		err = sub.SetPendingLimits(-1, s.cfg.Pending)
	}
	if err == nil {
		err = nc.FlushTimeout(s.cfg.Timeout)
	}
	if denied := nc.LastError(); errors.Is(denied, nats.ErrPermissionViolation) {
		err = denied // which came before the flush's end
	}
	return sub, err
}

// receive subscribes, and hands on messages until the connection is lost.
func (s *Subscriber) receive(ctx context.Context, nc *nats.Conn) error {
	sub, err := s.subscribe(nc)
	if err != nil {
		return s.lost(ctx, "subscribe", err)
	}
	s.cfg.Troubles.over(toConnect)
	s.cfg.Troubles.over(toSubscribe)
	if s.cfg.Ready != nil {
		s.cfg.Ready()
	}
	counted := 0
	for {
		msg, err := sub.NextMsgWithContext(ctx)
		counted = s.countDropped(sub, counted)
		switch {
		case errors.Is(err, nats.ErrSlowConsumer):
			continue
		case err != nil:
			return s.lost(ctx, "receive live stream", cmp.Or(nc.LastError(), err))
		}
		m, err := s.read(msg)
		if err != nil {
			// On a server of somebody else anybody may send us anything, so the log
			// has the 1st, 2nd, 4th, 8th … only.
			if n := s.refused.Add(1); n&(n-1) == 0 {
				s.cfg.Logger.Warn("refused a live message", "subject", msg.Subject, "refused", n, "error", err)
			}
			continue
		}
		if err := s.cfg.Handle(ctx, m); err != nil {
			return err
		}
	}
}

// countDropped adds what was dropped since the last call, when it was counted.
// (That NextMsg returns ErrSlowConsumer is not enough: the client forgets it as
// soon as a message fits again.)
func (s *Subscriber) countDropped(sub *nats.Subscription, counted int) int {
	n, err := sub.Dropped()
	if err != nil || n == counted {
		return counted // an error means that the subscription has ended
	}
	s.dropped.Add(uint64(n - counted))
	s.cfg.Logger.Warn("live stream is faster than this node", "dropped", n-counted)
	return n
}

// read opens and decodes a message.
func (s *Subscriber) read(msg *nats.Msg) (*Message, error) {
	db, err := databaseOf(s.cfg.Cluster, msg.Subject)
	if err != nil {
		return nil, err
	}
	if s.cfg.Sealer != nil && s.cfg.URL != "" {
		return s.cfg.Sealer.open(msg.Data, db)
	}
	m, err := decodeMessage(msg.Data)
	if err != nil {
		return nil, err
	}
	if m.Header.Database != db {
		return nil, fmt.Errorf("read message: %w: it is of database %s", walstream.ErrCorrupt, m.Header.Database)
	}
	return m, nil
}
