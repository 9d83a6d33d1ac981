package replication

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/stream"
)

// Link carries the live stream of transactions from the primary to its followers. It uses either a NATS
// server embedded in the primary's process, or an external one, in which case the messages are encrypted.
type Link struct {
	config  *config.Config
	cluster *cluster.Cluster
	logger  *slog.Logger

	sealer *stream.Sealer // set only with an external NATS server
	// pool holds the other servers of the external server's cluster. It outlasts changes of role.
	pool stream.ServerPool
	// troubles holds the current problems with the external NATS server. It is nil while this node neither
	// publishes to that server nor follows a primary.
	troubles atomic.Pointer[stream.Troubles]
	// broker is the embedded NATS server. It is set while this node is primary and uses no external server.
	broker atomic.Pointer[stream.Broker]
	// deltas looks up the retained deltas. It is set while this node is primary.
	deltas atomic.Pointer[func(string, walstream.Position) []byte]
}

// NewLink returns a Link for this node.
func NewLink(config *config.Config, cluster *cluster.Cluster, logger *slog.Logger) *Link {
	return &Link{config: config, cluster: cluster, logger: logger}
}

// Publisher returns a publisher for the live stream, connected to the configured NATS server or to a new
// embedded one. The caller must call done to close it.
func (l *Link) Publisher() (_ *stream.Publisher, done func() error, err error) {
	p, disconnect, err := l.connectPublisher()
	if err != nil {
		return nil, nil, err
	}
	deltas := p.RetainDeltas(lingering(l.HasReadReplica))
	l.deltas.Store(&deltas)
	return p, func() error { l.deltas.CompareAndSwap(&deltas, nil); return disconnect() }, nil
}

// HasReadReplica reports whether the cluster has a read replica.
func (l *Link) HasReadReplica() bool { return hasReadReplica(l.cluster.State().Nodes) }

// RetainedDelta returns the delta that starts at the given position, or nil. Only a primary retains deltas.
func (l *Link) RetainedDelta(db string, after walstream.Position) []byte {
	if deltas := l.deltas.Load(); deltas != nil {
		return (*deltas)(db, after)
	}
	return nil
}

func (l *Link) connectPublisher() (_ *stream.Publisher, done func() error, err error) {
	if l.config.NATS != "" {
		troubles, end := l.TrackErrors()
		p, err := stream.ConnectPublisher(stream.ExternalConfig{
			URL: l.config.NATS, Login: l.config.NATSLogin(), Cluster: l.cluster.ID(), Sealer: l.sealer, Logger: l.logger,
			Pool: &l.pool, Troubles: troubles, Deltas: l.sendsDeltas,
		})
		if err != nil {
			end()
			return nil, nil, err
		}
		return p, func() error { end(); return p.Close() }, nil
	}
	broker, err := stream.NewBroker(stream.BrokerConfig{Logger: l.logger})
	if err != nil {
		return nil, nil, err
	}
	publisher, err := broker.Publisher(l.cluster.ID())
	if err != nil {
		return nil, nil, errors.Join(err, broker.Close())
	}
	l.broker.Store(broker)
	return publisher, func() error {
		l.broker.CompareAndSwap(broker, nil)
		return errors.Join(publisher.Close(), broker.Close())
	}, nil
}

// TrackErrors starts collecting problems with the external NATS server for [Link.Status]. Call the returned
// function when the node's role changes, because the old role's problems might no longer apply.
func (l *Link) TrackErrors() (troubles *stream.Troubles, end func()) {
	troubles = stream.NewTroubles(l.config.NATS, l.logger)
	l.troubles.Store(troubles)
	return troubles, func() { l.troubles.CompareAndSwap(troubles, nil) }
}

// Status describes the external NATS server. It returns nil if none is configured.
func (l *Link) Status() *api.NATS {
	if l.config.NATS == "" {
		return nil
	}
	status := &api.NATS{URL: stream.PublicURL(l.config.NATS)}
	if troubles := l.troubles.Load(); troubles != nil {
		status.Error = troubles.String()
	}
	return status
}

// Silent reports whether a problem with the external NATS server currently blocks the live stream of
// transactions for at least one database.
func (l *Link) Silent() bool { return l.troubles.Load().Silent() }

// Serve connects another node to the embedded NATS server and blocks until the connection closes.
func (l *Link) Serve(conn net.Conn, from string) {
	broker := l.broker.Load()
	if broker == nil { // This node is not the primary. The peer will learn of the primary from the cluster.
		conn.Close()
		return
	}
	if err := broker.ServeConn(context.Background(), conn); err != nil {
		l.logger.Debug("live stream ended", "node", from, "error", err)
	}
}

// Subscriber returns a subscriber to the primary's live stream of transactions. With an external NATS server,
// it records connection problems in the given tracker. Otherwise it uses the dial function to connect to the
// primary.
func (l *Link) Subscriber(c stream.SubscriberConfig, dial func(context.Context) (net.Conn, error),
	troubles *stream.Troubles) (*stream.Subscriber, error) {
	c.Cluster, c.Logger = l.cluster.State().ClusterID, l.logger
	if l.config.NATS != "" {
		c.URL, c.Login, c.Sealer, c.Troubles = l.config.NATS, l.config.NATSLogin(), l.sealer, troubles
		c.Pool = &l.pool
	} else {
		c.Dial = dial
	}
	return stream.NewSubscriber(c)
}
