package stream

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/lsnode/lsnode/walstream"
)

// ErrTooLarge says that a record doesn't fit in a message: announce it.
var ErrTooLarge = errors.New("transaction too large for a message")

// MaxRecord is the longest record that Publish takes, in bytes.
const MaxRecord = 512 << 10

// ErrDropped says that a message was not handed to NATS, which is absent or does
// not keep up. It is lost; followers pull what they lack.
var ErrDropped = errors.New("message dropped")

// Publisher publishes the transactions that this node captured. Its methods may
// be called at once; the messages of one database keep the order of the calls.
// None of them waits for a follower, nor, outside the process, for NATS.
type Publisher struct {
	cluster string
	nc      *nats.Conn // to the broker in this process, whose pipe is always drained; nil: outside
	outside *outside   // a server of somebody else; nil: in process

	dropped atomic.Uint64 // messages that were lost before NATS had them
}

// Publisher returns a publisher for a cluster that hands messages to b in the
// process. Close it before b.
func (b *Broker) Publisher(cluster string) (*Publisher, error) {
	if !validCluster(cluster) {
		return nil, fmt.Errorf("make publisher: cluster ID %q: want letters, digits, - and _", cluster)
	}
	nc, err := nats.Connect("", nats.InProcessServer(b.srv), nats.Name("publisher"),
		nats.MaxReconnects(-1), nats.ReconnectWait(10*time.Millisecond), nats.ReconnectBufSize(-1),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})) // hand counts what is lost
	if err != nil {
		return nil, fmt.Errorf("connect publisher to message broker: %w", err)
	}
	return &Publisher{cluster: cluster, nc: nc}, nil
}

// Publish sends a transaction whole: record is its encoded form, one record of
// the log. h tells its database and position. The record may be reused on
// return. [ErrTooLarge]: announce it instead. Any other error means that it is
// lost to the live stream, which followers repair by pulling; log it, go on. What a
// server of somebody else does not take for its size is announced instead.
func (p *Publisher) Publish(h *walstream.Header, record []byte) error {
	if len(record) > MaxRecord {
		return fmt.Errorf("publish %s of %d bytes: %w", h.Database, len(record), ErrTooLarge)
	}
	if p.outside != nil && !p.outside.takes(len(record)) {
		return p.Announce(h)
	}
	message := messages.Get().(*[]byte)
	defer messages.Put(message)
	*message = encodeWhole((*message)[:0], record)
	return p.send(h, *message)
}

// messages keeps memory for reuse: NATS copies what it sends.
var messages = sync.Pool{New: func() any { return new([]byte) }}

// Announce says that a large transaction can be pulled. Call it once the
// transaction is in the log from which this node serves.
func (p *Publisher) Announce(h *walstream.Header) error {
	return p.send(h, encodeNotice(nil, Announced, h))
}

// Close flushes what is on its way for a moment, and ends the connection.
func (p *Publisher) Close() error {
	if p.outside != nil {
		p.outside.close()
		return nil
	}
	flush(p.nc)
	p.nc.Close()
	return nil
}

// closing bounds how long what is on its way is flushed.
const closing = 2 * time.Second

func flush(nc *nats.Conn) {
	if nc.IsConnected() {
		_ = nc.FlushTimeout(closing) // what doesn't arrive is pulled
	}
}

// send seals the message if it leaves the process, and hands it on.
func (p *Publisher) send(h *walstream.Header, plain []byte) error {
	if !walstream.ValidName(h.Database) {
		return fmt.Errorf("publish: database name %q is not valid", h.Database)
	}
	subj := subject(p.cluster, h.Database)
	if p.outside == nil {
		err := p.hand(p.nc, subj, plain)
		// The client hands over in a goroutine of its own. Let it run now, on this
		// thread: otherwise it waits for the caller to pause, or for a thread to wake.
		runtime.Gosched()
		return err
	}
	if !p.outside.put(h, subj, plain) {
		p.dropped.Add(1)
		return fmt.Errorf("publish %s: %w: NATS does not keep up", h.Database, ErrDropped)
	}
	return nil
}

// hand gives a message to the client; nil: there is no connection.
func (p *Publisher) hand(nc *nats.Conn, subj string, data []byte) error {
	err := nats.ErrDisconnected
	if nc != nil {
		err = nc.Publish(subj, data)
	}
	if err != nil {
		p.dropped.Add(1)
		return fmt.Errorf("publish to %s: %w: %w", subj, ErrDropped, err)
	}
	return nil
}
