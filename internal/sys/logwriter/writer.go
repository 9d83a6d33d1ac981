// Package logwriter provides a writer that never blocks, so that a process's work does not depend on the
// reader of its log. If a pipe's reader hangs, a terminal is paused with Ctrl-S, or the disk is full, lines
// are dropped and counted.
package logwriter

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// maxQueued limits the bytes waiting to be written. An empty queue accepts one write of any size.
	maxQueued = 4 << 20
	// flushTimeout is how long Close waits for the queue to drain.
	flushTimeout = time.Second
	// stallTimeout is how long ReadFrom waits without progress before it considers the destination stalled.
	stallTimeout = time.Second
)

// Writer queues writes and passes them to another writer in the background. It is safe for concurrent use,
// but must not be used after Close.
type Writer struct {
	to        io.Writer
	onDropped func(lines int)
	more      chan struct{} // signaled when text is queued or the writer is closed
	room      chan struct{} // signaled when the queue shrinks
	done      chan struct{} // closed when run returns

	mu      sync.Mutex
	queue   [][]byte // guarded by mu
	size    int      // total bytes in queue; guarded by mu
	dropped int      // dropped lines not yet reported; guarded by mu
	closed  bool     // guarded by mu
}

// New returns a Writer for a destination that may block or fail. Once writing works again, the Writer calls
// onDropped with the number of dropped lines. onDropped may be nil, and it may write to the Writer. The
// caller must call Close.
func New(to io.Writer, onDropped func(lines int)) *Writer {
	if onDropped == nil {
		onDropped = func(int) {}
	}
	w := &Writer{to: to, onDropped: onDropped, more: make(chan struct{}, 1), room: make(chan struct{}, 1),
		done: make(chan struct{})}
	go w.run() // Close waits up to flushTimeout for this goroutine
	return w
}

// To returns the underlying writer.
func (w *Writer) To() io.Writer { return w.to }

// run writes queued text until the Writer is closed and the queue is empty.
func (w *Writer) run() {
	defer close(w.done)
	for torn := false; ; { // torn is true if the previous line was only partly written.
		text, ok := w.next()
		if !ok {
			return
		}
		if torn {
			text = append([]byte{'\n'}, text...)
		}
		n, err := w.to.Write(text)
		torn = err != nil && (torn || n > 0)
		if err != nil {
			w.countDropped(text)
		} else if lost := w.takeDropped(); lost > 0 {
			w.onDropped(lost)
		}
	}
}

// next blocks until text is queued and returns it. It returns false once the Writer is closed and the queue
// is empty.
func (w *Writer) next() ([]byte, bool) {
	for {
		w.mu.Lock()
		if len(w.queue) > 0 {
			text := w.queue[0]
			w.queue, w.size = w.queue[1:], w.size-len(text)
			w.mu.Unlock()
			signal(w.room)
			return text, true
		}
		closed := w.closed
		w.mu.Unlock()
		if closed {
			return nil, false
		}
		<-w.more
	}
}

// takeDropped returns and resets the count of dropped lines if the queue is empty. Otherwise it returns 0,
// because a log message about the dropped lines might itself be dropped.
func (w *Writer) takeDropped() (lost int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		lost, w.dropped = w.dropped, 0
	}
	return lost
}

// enqueue queues a copy of text if there is room, and reports whether it did.
func (w *Writer) enqueue(text []byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size > 0 && w.size+len(text) > maxQueued {
		return false
	}
	w.queue, w.size = append(w.queue, bytes.Clone(text)), w.size+len(text)
	signal(w.more)
	return true
}

func (w *Writer) countDropped(text []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropped += 1 + bytes.Count(bytes.TrimSpace(text), []byte{'\n'})
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Write implements [io.Writer]. It never blocks and never fails.
func (w *Writer) Write(text []byte) (int, error) {
	if !w.enqueue(text) {
		w.countDropped(text)
	}
	return len(text), nil
}

// ReadFrom implements [io.ReaderFrom], for copying another process's output. A slow destination applies
// backpressure, but a stalled one causes lines to be dropped.
func (w *Writer) ReadFrom(r io.Reader) (total int64, err error) {
	buffer := make([]byte, 32<<10)
	for stalled := false; ; {
		n, err := r.Read(buffer)
		if total += int64(n); n > 0 {
			if stalled = !w.enqueueWait(buffer[:n], stalled); stalled {
				w.countDropped(buffer[:n])
			}
		}
		if err == io.EOF {
			return total, nil
		}
		if err != nil {
			return total, err
		}
	}
}

// enqueueWait queues a copy of text, and reports whether it did. It waits for room in a full queue, but gives
// up after stallTimeout without progress. Set "stalled" if the previous call gave up; enqueueWait then does not
// wait.
func (w *Writer) enqueueWait(text []byte, stalled bool) bool {
	for !w.enqueue(text) {
		if stalled {
			return false
		}
		select {
		case <-w.room:
		case <-time.After(stallTimeout):
			stalled = true
		}
	}
	return true
}

// Close waits up to flushTimeout for the queued text to be written. It always returns nil.
func (w *Writer) Close() error {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	signal(w.more)
	select {
	case <-w.done:
	case <-time.After(flushTimeout):
	}
	return nil
}
