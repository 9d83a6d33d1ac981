package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/lsnode/lsnode/walstream"
)

// ExternalConfig says where a NATS server of somebody else is.
type ExternalConfig struct {
	// URL is nats://[user:password@]host:port or tls://…, several separated by
	// commas. Required.
	URL string
	// Login is what else the server wants. Default: nothing.
	Login Login
	// Cluster is the cluster's ID. Required.
	Cluster string
	// Sealer seals and opens messages. Required: others may use that server.
	Sealer *Sealer
	// Logger gets when the connection is lost and found. Default: nothing is logged.
	Logger *slog.Logger
	// Troubles are told what goes wrong. Default: new ones, which only Logger gets.
	Troubles *Troubles

	look time.Duration // how often it is looked whether a trouble is over; default 2s
}

func (c ExternalConfig) withDefaults() (ExternalConfig, error) {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Troubles == nil {
		c.Troubles = NewTroubles(c.URL, c.Logger)
	}
	c.look = cmp.Or(c.look, 2*time.Second)
	switch {
	case c.URL == "":
		return c, errors.New("no URL")
	case c.Sealer == nil:
		return c, errors.New("no key to seal messages with")
	case !validCluster(c.Cluster) || c.Cluster != c.Sealer.cluster:
		return c, fmt.Errorf("cluster ID %q: not valid, or not the sealer's", c.Cluster)
	}
	return c, nil
}

// ConnectPublisher returns a publisher to a NATS server of somebody else. It
// returns at once even if that server can't be reached or refuses this node: it
// goes on trying, and until then messages are dropped.
func ConnectPublisher(cfg ExternalConfig) (*Publisher, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("connect publisher: %w", err)
	}
	p := &Publisher{cluster: cfg.Cluster}
	p.outside = newOutside(cfg, p.hand)
	return p, nil
}

const (
	// outsideTimeout bounds one attempt to connect and one write.
	outsideTimeout = 5 * time.Second
	// queueBytes is how much waits for a slow server before messages are dropped.
	queueBytes = 16 << 20
	// redialWait is between two attempts to connect.
	redialWait = 500 * time.Millisecond
	// reconnects is how often the client tries each server that it knows, also those
	// that it has learned of, before it is made anew: then files are read again that
	// it keeps in memory, and why it fails is known.
	reconnects = 8
	// renewAfter is after how many looks a connection is made anew because its server
	// takes small messages only: it tells of a new limit nobody who is connected.
	renewAfter = 5
)

// outside is a publisher's connection to a server of somebody else. It owns a goroutine
// that connects and looks after the connection; newOutside starts it and close ends it.
type outside struct {
	cfg   ExternalConfig
	queue *sendQueue
	stop  context.CancelFunc
	done  chan struct{}             // closed when the goroutine has ended
	tried chan struct{}             // closed when the first attempt to connect has ended: messages wait for it
	nc    atomic.Pointer[nats.Conn] // nil: there was no connection yet

	// sending is held while a message is handed on and while nc is replaced, so that
	// messages keep their order.
	sending sync.Mutex

	mu     sync.Mutex
	denied map[string]bool // subjects on which this node may not publish; guarded by mu
}

func newOutside(cfg ExternalConfig, hand func(*nats.Conn, string, []byte) error) *outside {
	ctx, stop := context.WithCancel(context.Background())
	o := &outside{cfg: cfg, stop: stop, done: make(chan struct{}), tried: make(chan struct{}), denied: map[string]bool{}}
	o.queue = newSendQueue(queueBytes, func(subj string, data []byte) error {
		<-o.tried
		o.sending.Lock()
		defer o.sending.Unlock()
		return hand(o.nc.Load(), subj, data)
	})
	go o.run(ctx) // close waits for done
	return o
}

// put seals a message and has it sent, or says that too many wait.
func (o *outside) put(h *walstream.Header, subj string, plain []byte) bool {
	return o.queue.put(subj, o.cfg.Sealer.seal(make([]byte, 0, len(plain)+128), h.Database, h.Post, plain))
}

// takes tells whether the server takes a record of so many bytes, as far as is known.
func (o *outside) takes(record int) bool {
	nc := o.nc.Load()
	return nc == nil || int64(record+aroundRecord) <= nc.MaxPayload()
}

// close sends what waits, for a moment, and ends the connection.
func (o *outside) close() {
	late := time.AfterFunc(closing, o.stop) // the first attempt to connect may be under way
	defer late.Stop()
	o.queue.close()
	if nc := o.nc.Load(); nc != nil {
		flush(nc)
	}
	o.stop()
	<-o.done
}

// run has a connection, again and again, until ctx ends.
func (o *outside) run(ctx context.Context) {
	defer close(o.done)
	tried := sync.OnceFunc(func() { close(o.tried) })
	defer tried()
	defer func() { o.nc.Load().Close() }()
	for ctx.Err() == nil {
		lost := make(chan struct{})
		nc, err := o.connect(ctx, lost)
		if err == nil {
			o.replace(nc)
			o.cfg.Troubles.over(toConnect)
		} else if ctx.Err() == nil {
			o.cfg.Troubles.tell(toConnect, err, remedyFor(err))
		}
		tried()
		if err == nil && !o.watch(ctx, nc, lost) {
			continue
		}
		select {
		case <-ctx.Done():
		case <-time.After(redialWait):
		}
	}
}

// replace uses a connection from now on. What is on its way through the one before arrives
// first.
func (o *outside) replace(nc *nats.Conn) {
	o.sending.Lock()
	defer o.sending.Unlock()
	if before := o.nc.Swap(nc); before != nil {
		flush(before)
		before.Close()
	}
}

// connect connects once. lost is closed when the client has given up for good: after the
// same refusal twice, or when none of its servers can be reached for a while.
func (o *outside) connect(ctx context.Context, lost chan struct{}) (*nats.Conn, error) {
	return o.cfg.Login.Dial(ctx, o.cfg.URL, outsideTimeout,
		nats.Name("lsnode publisher"), nats.FlusherTimeout(outsideTimeout),
		nats.MaxReconnects(reconnects), nats.ReconnectWait(redialWait),
		nats.ReconnectBufSize(-1), // a late message is a useless one
		nats.NoCallbacksAfterClientClose(),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if err == nil {
				err = nats.ErrDisconnected
			}
			if ctx.Err() == nil { // else it ends on purpose
				o.cfg.Troubles.tell(toConnect, err, remedyFor(err))
			}
		}),
		nats.ReconnectHandler(func(*nats.Conn) { o.cfg.Troubles.over(toConnect) }),
		nats.ClosedHandler(func(*nats.Conn) { close(lost) }),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { o.refused(err) }),
	)
}

// watch looks after a connection until it is lost, or to be made anew while it is used.
func (o *outside) watch(ctx context.Context, nc *nats.Conn, lost <-chan struct{}) (gone bool) {
	looks := time.NewTicker(o.cfg.look)
	defer looks.Stop()
	for look := 1; ; look++ {
		small := nc.IsConnected() && o.small(nc.MaxPayload())
		select {
		case <-ctx.Done():
			return true
		case <-lost:
			return true
		case <-looks.C:
		}
		o.tryDenied(nc)
		if small && look%renewAfter == 0 {
			return false
		}
	}
}

// small tells whether the server takes smaller messages only than this node has.
func (o *outside) small(limit int64) bool {
	if limit >= MaxMessage {
		o.cfg.Troubles.over(toSendLarge)
		return false
	}
	o.cfg.Troubles.tell(toSendLarge, fmt.Errorf("it takes messages of %d bytes at most", limit),
		fmt.Sprintf("set max_payload of the server, and of the account if it has one, to %d or more", MaxMessage))
	return true
}

// refused takes an error of which the server tells some time after a message.
func (o *outside) refused(err error) {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return
	}
	_, after, _ := strings.Cut(err.Error(), `Publish to "`)
	subj, _, _ := strings.Cut(after, `"`)
	if _, err := databaseOf(o.cfg.Cluster, subj); err != nil {
		return
	}
	o.mu.Lock()
	o.denied[subj] = true
	o.mu.Unlock()
	o.cfg.Troubles.tell(toPublish, err, allow(o.cfg.Cluster))
}

// allow is the remedy for a permission that is missing.
func allow(cluster string) string {
	return fmt.Sprintf("allow this node's user there to publish and to subscribe to %s", subjectAll(cluster))
}

// tryDenied finds out which subjects are denied no more: the server doesn't tell. What it
// sends there says that this node stands nowhere, of which followers take no notice.
func (o *outside) tryDenied(nc *nats.Conn) {
	o.mu.Lock()
	denied := slices.Collect(maps.Keys(o.denied))
	o.mu.Unlock()
	for i, subj := range denied {
		db, _ := databaseOf(o.cfg.Cluster, subj)
		nowhere := &walstream.Header{Database: db, Kind: walstream.KindBase, Time: time.Now()}
		message := o.cfg.Sealer.seal(nil, db, nowhere.Post, encodeNotice(nil, Standing, nowhere))
		before := nc.LastError()
		if nc.Publish(subj, message) != nil || nc.FlushTimeout(outsideTimeout) != nil || nc.LastError() != before {
			return // denied still, or nothing can be said
		}
		o.mu.Lock()
		delete(o.denied, subj)
		o.mu.Unlock()
		if i == len(denied)-1 {
			o.cfg.Troubles.over(toPublish)
		}
	}
}
