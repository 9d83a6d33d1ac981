package stream

import (
	"sync"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// queue runs jobs in order, so that a caller does not wait for them. Each job holds a message in memory, and
// the queue drops jobs that would exceed its byte limit. It owns one goroutine, which newQueue starts and close
// stops.
type queue struct {
	limit int

	mu struct {
		sync.Mutex
		waiting []job
		bytes   int // total size of the jobs waiting or running
		closed  bool
	}
	wake chan struct{} // signaled when a job is queued or the queue is closed
	done chan struct{} // closed when the goroutine has exited
}

type job struct {
	bytes int
	run   func()
}

func newQueue(limit int) *queue {
	q := &queue{limit: limit, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go q.loop() // the close method waits for this goroutine
	return q
}

// put enqueues a job of the given size without blocking. It returns false if the queue is full or closed.
func (q *queue) put(bytes int, run func()) bool {
	q.mu.Lock()
	if q.mu.closed || q.mu.bytes+bytes > q.limit {
		q.mu.Unlock()
		return false
	}
	q.mu.waiting = append(q.mu.waiting, job{bytes, run})
	q.mu.bytes += bytes
	q.mu.Unlock()
	notify.Signal(q.wake)
	return true
}

// close runs the remaining jobs and waits for the goroutine to exit.
func (q *queue) close() {
	q.mu.Lock()
	q.mu.closed = true
	q.mu.Unlock()
	notify.Signal(q.wake)
	<-q.done
}

func (q *queue) loop() {
	defer close(q.done)
	for range q.wake {
		batch, closed := q.drain()
		for i, j := range batch {
			j.run()
			batch[i] = job{} // free the message before it stops counting toward the limit
			q.finished(j.bytes)
		}
		if closed {
			return
		}
	}
}

func (q *queue) drain() ([]job, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := q.mu.waiting
	q.mu.waiting = nil
	return batch, q.mu.closed
}

func (q *queue) finished(bytes int) {
	q.mu.Lock()
	q.mu.bytes -= bytes
	q.mu.Unlock()
}
