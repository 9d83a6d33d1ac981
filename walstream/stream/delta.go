package stream

import (
	"errors"
	"fmt"
	"sync"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/delta"
)

// PageReader reads a page as it was before a transaction into buf, which is one page long. It returns false if
// that image is not available.
type PageReader = func(no uint32, buf []byte) bool

// PublishDelta sends a transaction to the followers that subscribe to deltas. Those followers receive nothing
// from [Publisher.Publish] or [Publisher.Announce], so call PublishDelta as well for every transaction, once it
// is in this node's log. If no follower wants deltas and none are retained, it reads no pages.
//
// PublishDelta only copies the pages and their previous images. They are compressed in the background. A
// transaction without pages is sent whole, and one that is too large is announced.
//
// After an error, followers pull the transaction, so the caller can log the error and continue.
func (p *Publisher) PublishDelta(t *walstream.Txn, previous PageReader) error {
	wanted, retain := p.wantsDelta(t.Database), p.retains != nil && p.retains()
	if !wanted && !retain {
		return nil
	}
	h := t.Header
	size, encode, err := p.prepareDelta(t, previous, retain)
	if err != nil {
		return fmt.Errorf("publish delta of %s: %w", h.Database, err)
	}
	queued := p.encoders.put(h.Database, size, func() {
		message := encode()
		if !wanted {
			return
		}
		if message == nil {
			message = encodeNotice(nil, Announced, &h)
		}
		// Ignore the error: send counts failed messages, and followers pull the missing transactions.
		_ = p.send(&h, deltaSubject(p.cluster, h.Database, p.external != nil), message)
	})
	if !queued {
		p.dropped.Add(1)
		return fmt.Errorf("publish delta of %s: %w: compression is not keeping up", h.Database, ErrDropped)
	}
	return nil
}

// RetainDeltas makes the publisher keep its newest deltas in 64 MiB of memory, even if no follower subscribes to them.
// The callback is asked for each transaction. Call RetainDeltas before publishing.
//
// The returned function is a [pull.ServerConfig].Delta, which serves them to followers that have missed them.
func (p *Publisher) RetainDeltas(while func() bool) func(db string, after walstream.Position) []byte {
	p.retains = while
	return p.history.After
}

// noticeBytes approximates the memory that a queued transaction without pages occupies.
const noticeBytes = 512

// prepareDelta copies from t what its message needs, and returns the size of that copy. The returned function
// encodes the message, or returns nil if the transaction must be announced instead.
func (p *Publisher) prepareDelta(t *walstream.Txn, previous PageReader,
	retain bool) (size int, encode func() []byte, err error) {
	if t.Kind != walstream.KindPages {
		record, _, err := walstream.EncodeOne(t, MaxRecord)
		return noticeBytes, func() []byte { return encodeWhole(nil, record) }, err
	}
	source, err := delta.Collect(t, previous)
	if errors.Is(err, delta.ErrTooLarge) {
		return noticeBytes, func() []byte { return nil }, nil
	}
	if err != nil {
		return 0, nil, err
	}
	db, after := t.Database, t.Pre
	return noticeBytes + source.Size(), func() []byte {
		head := []byte{messageVersion, byte(Delta)}
		message, err := source.Encode(head, MaxRecord)
		if err == nil && retain {
			p.history.Add(db, after, message[len(head):])
		}
		if err != nil || p.external != nil && !p.external.fits(len(message)) {
			return nil
		}
		return message
	}, nil
}

// encoderBytes limits the pages that wait in one of a publisher's compression queues. It leaves room for two
// transactions of the maximum size, with their previous images.
const encoderBytes = 5 * delta.MaxBytes

// encoders compresses a publisher's deltas in a few queues, so that commits and voters never wait for
// compression. A database always uses the same queue, which keeps its messages in order. A queue starts on first
// use. The zero value is ready to use.
type encoders struct {
	mu     sync.Mutex
	queues [4]*queue // guarded by mu
	closed bool      // guarded by mu
}

// put enqueues a job for a database. It returns false if the queue is full or closed.
func (e *encoders) put(db string, bytes int, run func()) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false
	}
	i := walstream.NameHash(db) % uint32(len(e.queues))
	if e.queues[i] == nil {
		e.queues[i] = newQueue(encoderBytes)
	}
	return e.queues[i].put(bytes, run)
}

// close runs the remaining jobs and waits for them.
func (e *encoders) close() {
	e.mu.Lock()
	e.closed = true
	queues := e.queues
	e.mu.Unlock()
	for _, q := range queues {
		if q != nil {
			q.close()
		}
	}
}
