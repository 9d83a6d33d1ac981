package events

import (
	"log/slog"
	"sync"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// storage persists events across restarts. Only the writer's goroutine uses it.
type storage interface {
	// reserve durably records that event IDs up to id may be assigned, so that they are not reused after a
	// restart.
	reserve(id uint64) error
	// append adds an event without an fsync.
	append(e Event) error
	// The rewrite method durably replaces all stored events with the given ones. It also saves the latest
	// reservation of event IDs, even if the reserve method failed to write that reservation.
	rewrite(events []Event) error
	// length returns the number of stored lines, counting both events and bookkeeping lines.
	length() int
	close() error
}

// writer writes events to storage from a background goroutine, so that adding an event never waits for the
// disk. A nil *writer writes nothing. It is safe for concurrent use.
type writer struct {
	storage  storage
	retained func() []Event // returns the events that the storage must still hold after it is rewritten
	// maxLines is the maximum number of lines in the events file. A full file is rewritten without its old
	// events. The same limit applies to events waiting to be written.
	maxLines int
	logger   *slog.Logger
	done     chan struct{} // closed when the goroutine exits
	err      error         // error from closing the storage; valid once done is closed

	mu      sync.Mutex
	pending []Event // guarded by mu
	// newest is the highest event ID assigned so far. It includes events that are never written to disk,
	// because their IDs must not be reused after a restart either. Guarded by mu.
	newest uint64
	closed bool          // guarded by mu
	wake   chan struct{} // signaled when there is work; buffered
}

func startWriter(s storage, retained func() []Event, maxLines int, logger *slog.Logger) *writer {
	w := &writer{storage: s, retained: retained, maxLines: maxLines, logger: logger, done: make(chan struct{}),
		wake: make(chan struct{}, 1)}
	go w.run() // writer.close waits for this goroutine
	return w
}

// enqueue queues an event to be saved on disk. The caller holds the event log's mutex, so events arrive in ID
// order.
//
// Events of type Commit stay in memory only. The writer still tracks their IDs, so that a restart does not
// reuse them.
func (w *writer) enqueue(e Event) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.newest = e.ID
	if e.Type != Commit && !w.closed {
		w.pending = append(w.pending, e)
		// If more than maxLines events are waiting for the disk, drop the oldest.
		w.pending = w.pending[max(0, len(w.pending)-w.maxLines):]
	}
	notify.Signal(w.wake)
}

func (w *writer) drain() (events []Event, newest uint64, closed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	events, w.pending = w.pending, nil
	return events, w.newest, w.closed
}

// After a disk error, the writer retries once every retryIDs events. It counts events because each one uses up
// an ID from a block reserved on disk. This value allows several retries before the block runs out. The
// reservation keeps a restart from reusing IDs.
const retryIDs = idBlock / 16

// The run method saves events to disk until the writer is closed. After a storage error it pauses, because
// losing events is better than stopping the node. It then retries at intervals, by rewriting the events file
// from memory. The constant retryIDs is the number of events between retries.
func (w *writer) run() {
	defer close(w.done)
	failed, triedAt := false, uint64(0)
	for range w.wake {
		events, newest, closed := w.drain()
		if !failed {
			if err := w.write(events, newest); err != nil {
				w.logger.Warn("cannot write the event log; new events will not survive a restart", "error", err)
				failed, triedAt = true, newest
			}
		} else if newest >= triedAt+retryIDs {
			// Reserve more event IDs, so that a restart does not reuse any. The error can be ignored: the
			// storage remembers the requested reservation, and the w.storage.rewrite call on the next line
			// saves it too.
			_ = w.storage.reserve(newest + idBlock/2)
			if failed, triedAt = w.storage.rewrite(w.retained()) != nil, newest; !failed {
				w.logger.Info("the event log is being written again")
			}
		}
		if closed {
			if w.err = w.storage.close(); failed {
				w.err = nil // the failure was already logged
			}
			return
		}
	}
}

// write stores events. It also reserves a range of future event IDs on disk, so that Log.Add can assign IDs
// without waiting and a restart does not reuse them.
func (w *writer) write(events []Event, newest uint64) error {
	if err := w.storage.reserve(newest + idBlock/2); err != nil {
		return err
	}
	if w.storage.length()+len(events) > w.maxLines {
		// The file is full, so rewrite it with just the events that are still retained in memory. Some of those
		// may still be queued, and will be appended a second time. That is harmless, because loading the file
		// skips duplicates.
		return w.storage.rewrite(w.retained())
	}
	for _, e := range events {
		if err := w.storage.append(e); err != nil {
			return err
		}
	}
	return nil
}

// close writes the queued events and closes the storage.
func (w *writer) close() error {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	notify.Signal(w.wake)
	<-w.done
	return w.err
}
