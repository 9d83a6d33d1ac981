package events

import (
	"log/slog"
	"sync"

	"github.com/lsnode/lsnode/walstream/nudge"
)

// keeper is where events are kept over a restart. One goroutine uses it.
type keeper interface {
	// reserve makes sure, durably, that an ID is given only once.
	reserve(id uint64) error
	// append adds an event; durable when the kernel likes.
	append(e Event) error
	// rewrite replaces everything by the given events, durably.
	rewrite(events []Event) error
	// length returns how many lines there are, of events and reservations.
	length() int
	close() error
}

// writer writes events to a keeper from a goroutine of its own, so that nobody
// who adds one waits for a disk. A nil *writer writes nothing. It is safe for
// concurrent use.
type writer struct {
	keeper keeper
	kept   func() []Event // what a rewrite keeps
	most   int            // length of the keeper's at which it is rewritten
	logger *slog.Logger
	done   chan struct{} // closed when the goroutine has ended
	err    error         // of closing; valid then

	mu      sync.Mutex
	pending []Event       // guarded by mu
	newest  uint64        // ID; guarded by mu
	closed  bool          // guarded by mu
	wake    chan struct{} // holds a token when there is something to do; buffered
}

func startWriter(k keeper, kept func() []Event, most int, logger *slog.Logger) *writer {
	w := &writer{keeper: k, kept: kept, most: most, logger: logger, done: make(chan struct{}),
		wake: make(chan struct{}, 1)}
	go w.run() // close waits for it
	return w
}

// take hands over an event. Its caller holds the log's lock, so they come in order.
func (w *writer) take(e Event) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.newest = e.ID
	if e.Type != Commit && !w.closed {
		w.pending = append(w.pending, e)
		// A disk that takes so long has lost the older ones: they are not kept then.
		w.pending = w.pending[max(0, len(w.pending)-w.most):]
	}
	nudge.Send(w.wake)
}

func (w *writer) next() (events []Event, newest uint64, closed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	events, w.pending = w.pending, nil
	return events, w.newest, w.closed
}

// run writes until close. A keeper that fails is given up: events are not worth
// more than the node.
func (w *writer) run() {
	defer close(w.done)
	failed := false
	for range w.wake {
		events, newest, closed := w.next()
		if !failed {
			if err := w.write(events, newest); err != nil {
				w.logger.Warn("events are not kept over a restart any more", "error", err)
				failed = true
			}
		}
		if closed {
			if w.err = w.keeper.close(); failed {
				w.err = nil // it was said
			}
			return
		}
	}
}

// write writes events. IDs are reserved long before they are given, so that
// nobody has to wait for it.
func (w *writer) write(events []Event, newest uint64) error {
	if err := w.keeper.reserve(newest + block/2); err != nil {
		return err
	}
	if w.keeper.length()+len(events) > w.most {
		return w.keeper.rewrite(w.kept()) // these among them; later ones come again, which a reader leaves out
	}
	for _, e := range events {
		if err := w.keeper.append(e); err != nil {
			return err
		}
	}
	return nil
}

// close writes what was taken before and closes the keeper.
func (w *writer) close() error {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	nudge.Send(w.wake)
	<-w.done
	return w.err
}
