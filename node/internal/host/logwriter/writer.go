// Package logwriter has a writer that waits for nobody: what a process does for others must not
// depend on who reads its log. A pipe whose reader hangs, a terminal that is stopped with Ctrl-S
// and a full disk cost lines, which are counted.
package logwriter

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// kept bounds the text that waits for the reader.
	kept = 4 << 20
	// flushTime bounds how long an end waits for the reader.
	flushTime = time.Second
	// patience is for how long a reader may take nothing before it counts as one that hangs.
	patience = time.Second
)

// Writer writes what it is given to another one, later. Its methods are safe for concurrent use;
// none comes after Close.
type Writer struct {
	to     io.Writer
	missed func(lines int)
	more   chan struct{} // has a value when there may be something to write, or no more comes
	room   chan struct{} // has a value when the queue has become shorter
	done   chan struct{} // closed when the last was

	mu     sync.Mutex
	queue  [][]byte // guarded by mu
	size   int      // of these together; guarded by mu
	lost   int      // lines that were not written and not told of; guarded by mu
	closed bool     // guarded by mu
}

// New returns a writer in front of another one, which may block, and fail. missed is told how many
// lines could not be written, once lines can be written again; it may write to the writer. Nil:
// nobody is told. Close ends it.
func New(to io.Writer, missed func(lines int)) *Writer {
	if missed == nil {
		missed = func(int) {}
	}
	w := &Writer{to: to, missed: missed, more: make(chan struct{}, 1), room: make(chan struct{}, 1),
		done: make(chan struct{})}
	go w.run() // Close waits for it, for a moment
	return w
}

// To returns the writer that this one is in front of.
func (w *Writer) To() io.Writer { return w.to }

// run writes what comes.
func (w *Writer) run() {
	defer close(w.done)
	for torn := false; ; { // torn: the last line was written in part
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
			w.lose(text)
		} else if lost := w.caughtUp(); lost > 0 {
			w.missed(lost)
		}
	}
}

// next returns what is written next, once there is something; false: nothing comes any more.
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

// caughtUp returns how many lines are to be told of, once all others are written: what tells of them
// would be lost as well before.
func (w *Writer) caughtUp() (lost int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		lost, w.lost = w.lost, 0
	}
	return lost
}

// put takes text, if there is room.
func (w *Writer) put(text []byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size > 0 && w.size+len(text) > kept {
		return false
	}
	w.queue, w.size = append(w.queue, bytes.Clone(text)), w.size+len(text)
	signal(w.more)
	return true
}

func (w *Writer) lose(text []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lost += 1 + bytes.Count(bytes.TrimSpace(text), []byte{'\n'})
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Write implements [io.Writer]. It waits for nobody and never fails.
func (w *Writer) Write(text []byte) (int, error) {
	if !w.put(text) {
		w.lose(text)
	}
	return len(text), nil
}

// ReadFrom implements [io.ReaderFrom]: it copies what another process writes. That is held up by a
// reader that is slow, but not by one that takes nothing any more.
func (w *Writer) ReadFrom(r io.Reader) (total int64, err error) {
	buffer := make([]byte, 32<<10)
	for hangs := false; ; {
		n, err := r.Read(buffer)
		if total += int64(n); n > 0 {
			if hangs = !w.offer(buffer[:n], hangs); hangs {
				w.lose(buffer[:n])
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

// offer is put that waits for room, unless the reader hangs already.
func (w *Writer) offer(text []byte, hangs bool) bool {
	for !w.put(text) {
		if hangs {
			return false
		}
		select {
		case <-w.room:
		case <-time.After(patience):
			hangs = true
		}
	}
	return true
}

// Close waits a moment until all is written.
func (w *Writer) Close() error {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	signal(w.more)
	select {
	case <-w.done:
	case <-time.After(flushTime):
	}
	return nil
}
