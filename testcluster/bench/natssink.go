package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/lsnode/lsnode/testcluster"
)

// sinkRoundTrip is the shortest round trip between the node and the NATS server.
const sinkRoundTrip = 10 * time.Millisecond

// natsSink measures how many events per second a NATS sink delivers to a distant server.
func (b *bench) natsSink(ctx context.Context) error {
	if why := testcluster.NetworkMissing(); why != "" {
		return &skipError{why}
	}
	var rates []float64
	err := b.rounds(1, func(round, _ int) error {
		rate, err := b.natsSinkRound(ctx, fmt.Sprint("round-", round))
		rates = append(rates, rate)
		return err
	})
	if err != nil {
		return err
	}
	b.add(medianFigure(fmt.Sprintf("a NATS sink over a round trip of %d ms", sinkRoundTrip.Milliseconds()), "events/s", rates,
		atLeast("median", 5000)))
	return nil
}

// natsSinkRound starts a node and a NATS server on two hosts, and returns the events per second of the sink's snapshot.
func (b *bench) natsSinkRound(ctx context.Context, name string) (rate float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	c, err := b.cluster(name, testcluster.Options{Size: 1, Namespace: true, Spare: 1})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	address, rows := c.Network.Address(2)+":4222", b.orderRows()/10
	listener, err := c.Network.Space(2).Listen("tcp", address)
	if err != nil {
		return 0, err
	}
	defer listener.Close()
	stream, stop, err := serveStream(ctx, listener, c.Dir+"/nats")
	if err != nil {
		return 0, err
	}
	defer stop()
	if err := errors.Join(c.Network.Slow(sinkRoundTrip/2), createOrders(firstDB(c), rows)); err != nil {
		return 0, err
	}
	n := c.Nodes[0]
	n.Args = append(n.Args, "--changes", testcluster.DatabaseName, "--changes-to", "out=nats://"+address+"/shop#from=start&table=orders")
	if err := b.startFirst(ctx, c); err != nil {
		return 0, err
	}
	return arrivalRate(ctx, stream, rows, b.Time)
}

// serveStream runs a NATS server in this process, with a stream for the subjects "shop.>". The server accepts the
// connections of listener, because it cannot listen in another network namespace itself.
func serveStream(ctx context.Context, listener net.Listener, dir string) (_ jetstream.Stream, stop func(), err error) {
	server, err := natsserver.NewServer(&natsserver.Options{DontListen: true, NoSigs: true, JetStream: true, StoreDir: dir})
	if err != nil {
		return nil, nil, fmt.Errorf("start NATS: %w", err)
	}
	server.Start()
	conn, err := nats.Connect("", nats.InProcessServer(server), nats.NoReconnect())
	if err != nil {
		server.Shutdown()
		return nil, nil, fmt.Errorf("connect to NATS: %w", err)
	}
	stop = func() { conn.Close(); server.Shutdown() }
	var stream jetstream.Stream
	js, err := jetstream.New(conn)
	if err == nil {
		stream, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "shop", Subjects: []string{"shop.>"}, AllowBatchPublish: true})
	}
	if err != nil {
		stop()
		return nil, nil, fmt.Errorf("create a NATS stream: %w", err)
	}
	go forwardConnections(listener, server.InProcessConn)
	return stream, stop, nil
}

// forwardConnections connects each client of listener to a connection from dial, until either fails.
func forwardConnections(listener net.Listener, dial func() (net.Conn, error)) {
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // closing the connection reports the failure
		to.Close()
	}
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		server, err := dial()
		if err != nil {
			client.Close()
			return
		}
		go forward(client, server)
		go forward(server, client)
	}
}

// arrivalRate reads orders from a stream until all have arrived or their arrival has taken the given time. It checks their
// sequence, and returns the orders per second by the stream's timestamps.
func arrivalRate(ctx context.Context, stream jetstream.Stream, rows int, length time.Duration) (float64, error) {
	consumer, err := stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return 0, fmt.Errorf("read the stream: %w", err)
	}
	messages, err := consumer.Messages()
	if err != nil {
		return 0, fmt.Errorf("read the stream: %w", err)
	}
	defer messages.Stop()
	var sequence orderSequence
	var first, last time.Time
	for sequence.last < rows && last.Sub(first) < length {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return 0, fmt.Errorf("read the stream after %d orders: %w", sequence.last, err)
		}
		stored, err := m.Metadata()
		if err := errors.Join(err, sequence.scan(m.Data())); err != nil {
			return 0, err
		}
		if last = stored.Timestamp; sequence.last <= 1 {
			first = last
		}
	}
	return float64(sequence.last-1) / last.Sub(first).Seconds(), nil
}
