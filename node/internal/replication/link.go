// Package replication is the way of live messages between the nodes: a NATS server in the primary's
// process, or an external one, over which they are sealed.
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
	"github.com/lsnode/lsnode/walstream/stream"
)

// Link is how a node publishes live messages, or gets them.
type Link struct {
	config  *config.Config
	cluster *cluster.Cluster
	logger  *slog.Logger

	sealer   *stream.Sealer                  // with an external NATS only
	troubles atomic.Pointer[stream.Troubles] // with an external NATS, while there is something to publish or to get
	broker   atomic.Pointer[stream.Broker]   // while this node is primary
}

// New returns the way of live messages for a node.
func NewLink(config *config.Config, cluster *cluster.Cluster, logger *slog.Logger) *Link {
	return &Link{config: config, cluster: cluster, logger: logger}
}

// Publisher opens what live messages are published on: a broker of this
// process, or the NATS that was configured.
func (l *Link) Publisher() (_ *stream.Publisher, done func() error, err error) {
	if l.config.NATS != "" {
		troubles, end := l.Listen()
		p, err := stream.ConnectPublisher(stream.ExternalConfig{
			URL: l.config.NATS, Login: l.config.NATSLogin(), Cluster: l.cluster.ID(), Sealer: l.sealer, Logger: l.logger,
			Troubles: troubles,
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

// Listen returns what takes the troubles with the external NATS server from now on. end
// forgets them: what comes next uses the server in another way.
func (l *Link) Listen() (troubles *stream.Troubles, end func()) {
	troubles = stream.NewTroubles(l.config.NATS, l.logger)
	l.troubles.Store(troubles)
	return troubles, func() { l.troubles.CompareAndSwap(troubles, nil) }
}

// Status describes the external NATS server; nil: there is none.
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

// Silent tells whether live messages do not get through at the moment.
func (l *Link) Silent() bool { return l.troubles.Load().Silent() }

// Serve gives another node the messages of this one's term, until the connection ends.
func (l *Link) Serve(conn net.Conn, from string) {
	broker := l.broker.Load()
	if broker == nil { // this node is not primary: the other finds out who is
		conn.Close()
		return
	}
	if err := broker.ServeConn(context.Background(), conn); err != nil {
		l.logger.Debug("live stream ended", "node", from, "error", err)
	}
}

// Subscriber returns what gets the messages of a primary, to which dial connects. troubles are from
// [Link.Listen].
func (l *Link) Subscriber(c stream.SubscriberConfig, dial func(context.Context) (net.Conn, error),
	troubles *stream.Troubles) (*stream.Subscriber, error) {
	c.Cluster, c.Logger = l.cluster.State().ClusterID, l.logger
	if l.config.NATS != "" {
		c.URL, c.Login, c.Sealer, c.Troubles = l.config.NATS, l.config.NATSLogin(), l.sealer, troubles
	} else {
		c.Dial = dial
	}
	return stream.NewSubscriber(c)
}
