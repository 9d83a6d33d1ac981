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

// ExternalConfig configures a publisher's connection to an external NATS server.
type ExternalConfig struct {
	// URL is nats://[user:password@]host:port or tls://…, or a comma-separated list of these. Required.
	URL string
	// Login holds optional credentials and CA certificates for the server.
	Login Login
	// Pool, if set, supplies other servers if those in URL are unreachable.
	Pool *ServerPool
	// Cluster is the cluster's ID. Required.
	Cluster string
	// Sealer encrypts messages. It is required because the server may be shared with others.
	Sealer *Sealer
	// Logger logs when a problem with the NATS server starts and when it clears. By default nothing is logged.
	// Logger is unused if the Troubles field is set, because that problem tracker has its own logger.
	Logger *slog.Logger
	// Troubles tracks the current problems with the NATS server. The default is a new tracker that logs to
	// Logger.
	Troubles *Troubles
	// Deltas reports whether [Publisher.PublishDelta] should send anything. It must return false while any
	// subscriber might be too old to understand deltas, because such a node receives every subject. It is called
	// for each transaction. By default no deltas are sent.
	Deltas func() bool

	pollInterval time.Duration // how often to check whether a problem has cleared; default 2s
}

func (c ExternalConfig) withDefaults() (ExternalConfig, error) {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Troubles == nil {
		c.Troubles = NewTroubles(c.URL, c.Logger)
	}
	if c.Deltas == nil {
		c.Deltas = func() bool { return false }
	}
	c.pollInterval = cmp.Or(c.pollInterval, 2*time.Second)
	switch {
	case c.URL == "":
		return c, errors.New("no URL")
	case c.Sealer == nil:
		return c, errors.New("no key to seal messages with")
	case !validCluster(c.Cluster) || c.Cluster != c.Sealer.cluster:
		return c, fmt.Errorf("cluster ID %q: invalid, or different from the sealer's", c.Cluster)
	}
	return c, nil
}

// ConnectPublisher returns a publisher for an external NATS server. It returns immediately, even if the
// server is unreachable or rejects this node. The publisher retries in the background and drops messages
// while it is disconnected.
func ConnectPublisher(cfg ExternalConfig) (*Publisher, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("connect publisher: %w", err)
	}
	p := &Publisher{cluster: cfg.Cluster, wantsDelta: func(string) bool { return cfg.Deltas() }}
	p.external = newExternalConn(cfg, p.publishOn)
	return p, nil
}

const (
	// externalTimeout limits each connection attempt and each write.
	externalTimeout = 5 * time.Second
	// queueBytes is how many bytes may be queued for a slow NATS server before further messages are dropped.
	queueBytes = 16 << 20
	// redialWait is the delay between connection attempts.
	redialWait = 500 * time.Millisecond
	// maxReconnects is how many times the NATS client retries each server that it knows of. After that, the
	// publisher creates a new client, which rereads the login files and reports why connecting fails.
	maxReconnects = 8
	// reconnectAfterPolls is how many poll intervals the publisher waits before it reconnects to a server whose
	// max_payload is too small. Reconnecting is how it learns whether the limit has been raised.
	reconnectAfterPolls = 5
)

// externalConn is a publisher's connection to an external NATS server. It owns a goroutine that connects
// and monitors the connection; newExternalConn starts it and close stops it.
type externalConn struct {
	cfg          ExternalConfig
	queue        *queue
	publish      func(*nats.Conn, string, []byte) error
	stop         context.CancelFunc
	done         chan struct{}             // closed when the goroutine that connects and monitors has exited
	firstAttempt chan struct{}             // closed after the first connection attempt; queued messages wait until then
	nc           atomic.Pointer[nats.Conn] // nil until the first successful connection
	// maxPayload caches the server's max_payload, and is 0 until the first connection. Publish must not ask the
	// NATS client for it, because the client holds its mutex during socket writes and reconnects.
	maxPayload atomic.Int64

	// sending is held while a message is published and while nc is replaced, to preserve message order.
	sending sync.Mutex

	mu     sync.Mutex
	denied map[string]bool // NATS subjects on which the server has denied publishing; guarded by mu
}

func newExternalConn(cfg ExternalConfig, publish func(*nats.Conn, string, []byte) error) *externalConn {
	ctx, stop := context.WithCancel(context.Background())
	o := &externalConn{cfg: cfg, queue: newQueue(queueBytes), publish: publish, stop: stop, done: make(chan struct{}),
		firstAttempt: make(chan struct{}), denied: map[string]bool{}}
	go o.run(ctx) // the close method waits for this goroutine
	return o
}

// put encrypts a message and queues it for sending. It returns false if the queue is full or closed.
func (o *externalConn) put(h *walstream.Header, subj string, plain []byte) bool {
	sealed := o.cfg.Sealer.seal(make([]byte, 0, len(plain)+128), h.Database, h.Post, plain)
	return o.queue.put(len(sealed), func() {
		<-o.firstAttempt
		o.sending.Lock()
		defer o.sending.Unlock()
		nc := o.nc.Load()
		if nc != nil {
			o.maxPayload.Store(nc.MaxPayload()) // the server can change the limit at any time
		}
		// Ignore the error: the publisher counts failed messages, and followers pull the missing transactions.
		_ = o.publish(nc, subj, sealed)
	})
}

// fits reports whether an encoded transaction of the given size, once encrypted, fits in the NATS server's
// max_payload. It returns true if there has been no connection yet.
func (o *externalConn) fits(record int) bool {
	limit := o.maxPayload.Load()
	return limit == 0 || int64(record+sealOverhead) <= limit
}

// close makes a brief attempt to send the queued messages, closes the connection and waits for the
// goroutines to exit.
func (o *externalConn) close() {
	// Closing the queue waits for its messages to be sent, and sending waits for the first connection attempt
	// to end. Cancel that attempt after a timeout, so that an unreachable server cannot hold up the close.
	late := time.AfterFunc(flushTimeout, o.stop)
	defer late.Stop()
	o.queue.close()
	if nc := o.nc.Load(); nc != nil {
		flush(nc)
	}
	o.stop()
	<-o.done
}

// run connects, and reconnects whenever necessary, until ctx is done.
func (o *externalConn) run(ctx context.Context) {
	defer close(o.done)
	tried := sync.OnceFunc(func() { close(o.firstAttempt) })
	defer tried()
	defer func() { o.nc.Load().Close() }()
	for ctx.Err() == nil {
		lost := make(chan struct{})
		nc, err := o.connect(ctx, lost)
		if err == nil {
			o.replace(nc)
			o.cfg.Troubles.connected()
		} else if ctx.Err() == nil {
			o.cfg.Troubles.report(opConnect, err, remedyFor(err))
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

// replace makes nc the current connection. It flushes and closes the previous connection before anything is
// sent on nc, to preserve message order.
func (o *externalConn) replace(nc *nats.Conn) {
	o.sending.Lock()
	defer o.sending.Unlock()
	o.maxPayload.Store(nc.MaxPayload())
	if before := o.nc.Swap(nc); before != nil {
		flush(before)
		before.Close()
	}
}

// connect makes one connection attempt. The lost channel is closed when the NATS client later gives up
// reconnecting. The client gives up when it runs out of retries or gets the same authentication error twice in
// a row.
func (o *externalConn) connect(ctx context.Context, lost chan struct{}) (*nats.Conn, error) {
	return o.cfg.Pool.dial(ctx, o.cfg.Login, o.cfg.URL, externalTimeout,
		nats.Name("lsnode publisher"), nats.FlusherTimeout(externalTimeout),
		nats.MaxReconnects(maxReconnects), nats.ReconnectWait(redialWait),
		// Do not buffer messages while disconnected, because followers pull the missed transactions.
		nats.ReconnectBufSize(-1),
		nats.NoCallbacksAfterClientClose(),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if err == nil {
				err = nats.ErrDisconnected
			}
			if ctx.Err() == nil { // a disconnect during shutdown is not a problem to report
				o.cfg.Troubles.report(opConnect, err, remedyFor(err))
			}
		}),
		nats.ReconnectHandler(func(*nats.Conn) { o.cfg.Troubles.connected() }),
		nats.ClosedHandler(func(*nats.Conn) { close(lost) }),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { o.onAsyncError(err) }),
	)
}

// watch monitors a NATS connection for changes in permissions and in the server's message size limit. It
// returns true once the connection is lost or ctx is done.
//
// If the limit is below MaxMessage, watch returns false after a few polls. The caller should then reconnect,
// because a new connection reveals whether the limit has been raised.
func (o *externalConn) watch(ctx context.Context, nc *nats.Conn, lost <-chan struct{}) (gone bool) {
	ticker := time.NewTicker(o.cfg.pollInterval)
	defer ticker.Stop()
	for polls := 1; ; polls++ {
		limit := nc.MaxPayload()
		o.maxPayload.Store(limit)
		small := nc.IsConnected() && o.checkPayloadLimit(limit)
		select {
		case <-ctx.Done():
			return true
		case <-lost:
			return true
		case <-ticker.C:
		}
		if nc.IsConnected() { // also clears a late report about the previous connection
			o.cfg.Troubles.connected()
		}
		o.probeDenied(nc)
		if small && polls%reconnectAfterPolls == 0 {
			return false
		}
	}
}

// checkPayloadLimit reports whether limit, the server's max_payload, is too small for the largest message.
// It records or clears that problem in Troubles.
func (o *externalConn) checkPayloadLimit(limit int64) bool {
	if limit >= MaxMessage {
		o.cfg.Troubles.resolve(opPublishLarge)
		return false
	}
	o.cfg.Troubles.report(opPublishLarge, fmt.Errorf("the server accepts messages of at most %d bytes", limit),
		fmt.Sprintf("set max_payload of the server, and of the account if it has one, to %d or more", MaxMessage))
	return true
}

// onAsyncError handles an asynchronous error from the NATS server. If the server denied publishing on a
// database's subject, it records that subject and reports the problem. Any other error is reported until the next
// poll finds the connection up.
func (o *externalConn) onAsyncError(err error) {
	_, after, _ := strings.Cut(err.Error(), `Publish to "`)
	subj, _, _ := strings.Cut(after, `"`)
	if _, other := databaseOf(o.cfg.Cluster, subj); other != nil || !errors.Is(err, nats.ErrPermissionViolation) {
		o.cfg.Troubles.report(opSend, err, remedyFor(err))
		return
	}
	o.mu.Lock()
	o.denied[subj] = true
	o.mu.Unlock()
	o.cfg.Troubles.report(opPublish, err, permissionRemedy(o.cfg.Cluster))
}

// permissionRemedy returns the advice for a missing NATS permission.
func permissionRemedy(cluster string) string {
	return fmt.Sprintf("allow this node's NATS user to publish and subscribe to %s", subjectAll(cluster))
}

// probeDenied checks whether the NATS server now allows publishing on subjects that it denied earlier.
// Permission changes are not announced, so it publishes test messages, which followers ignore.
func (o *externalConn) probeDenied(nc *nats.Conn) {
	o.mu.Lock()
	denied := slices.Collect(maps.Keys(o.denied))
	o.mu.Unlock()
	for i, subj := range denied {
		db, _ := databaseOf(o.cfg.Cluster, subj)
		probe := &walstream.Header{Database: db, Kind: walstream.KindBase, Time: time.Now()}
		message := o.cfg.Sealer.seal(nil, db, probe.Post, encodeNotice(nil, Standing, probe))
		before := nc.LastError()
		unused := isDeltaSubject(subj) && !o.cfg.Deltas()
		if !unused && (nc.Publish(subj, message) != nil || nc.FlushTimeout(externalTimeout) != nil || nc.LastError() != before) {
			// Publishing on this subject failed again, so try later.
			return
		}
		o.mu.Lock()
		delete(o.denied, subj)
		o.mu.Unlock()
		if i == len(denied)-1 {
			o.cfg.Troubles.resolve(opPublish)
		}
	}
}
