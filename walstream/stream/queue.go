package stream

import (
	"sync"

	"github.com/lsnode/lsnode/walstream/nudge"
)

// sendQueue buffers messages for an external NATS server, because writes to it may block. It drops messages
// that would exceed its byte limit. It owns one goroutine, which newSendQueue starts and close stops.
type sendQueue struct {
	limit   int
	publish func(subject string, data []byte) error // called only by the queue's goroutine

	mu struct {
		sync.Mutex
		waiting []queuedMessage
		bytes   int // total size of the messages waiting or being published
		closed  bool
	}
	wake chan struct{} // signaled when a message is queued or the queue is closed
	done chan struct{} // closed when the goroutine has exited
}

type queuedMessage struct {
	subject string
	data    []byte
}

func newSendQueue(limit int, publish func(string, []byte) error) *sendQueue {
	q := &sendQueue{limit: limit, publish: publish, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go q.loop() // the close method waits for this goroutine
	return q
}

// put enqueues a message without blocking. It returns false if the queue is full or closed.
func (q *sendQueue) put(subject string, data []byte) bool {
	q.mu.Lock()
	if q.mu.closed || q.mu.bytes+len(data) > q.limit {
		q.mu.Unlock()
		return false
	}
	q.mu.waiting = append(q.mu.waiting, queuedMessage{subject, data})
	q.mu.bytes += len(data)
	q.mu.Unlock()
	nudge.Send(q.wake)
	return true
}

// close publishes the remaining messages and waits for the goroutine to exit.
func (q *sendQueue) close() {
	q.mu.Lock()
	q.mu.closed = true
	q.mu.Unlock()
	nudge.Send(q.wake)
	<-q.done
}

func (q *sendQueue) loop() {
	defer close(q.done)
	for range q.wake {
		batch, closed := q.drain()
		for _, m := range batch {
			// Ignore the error: the publisher counts failed messages, and followers pull the missing transactions.
			_ = q.publish(m.subject, m.data)
			q.sent(len(m.data))
		}
		if closed {
			return
		}
	}
}

func (q *sendQueue) drain() ([]queuedMessage, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := q.mu.waiting
	q.mu.waiting = nil
	return batch, q.mu.closed
}

func (q *sendQueue) sent(n int) {
	q.mu.Lock()
	q.mu.bytes -= n
	q.mu.Unlock()
}
