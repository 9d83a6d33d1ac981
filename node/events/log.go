package events

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream/notify"
)

// Options say how much a [Log] keeps.
type Options struct {
	Path    string       // of the file; default: nothing is kept on disk
	Node    string       // name of this node, put into each event
	Notable int          // events other than commits that are kept; default 2048
	Commits int          // commits that are kept; default 1024
	Logger  *slog.Logger // gets what goes wrong with the file; default none
}

// Log is the events of one node. A nil *Log takes events and keeps none. It is
// safe for concurrent use.
type Log struct {
	options  Options
	writer   *writer // nil: nothing is kept on disk
	audience audience

	mu      sync.Mutex
	next    uint64          // ID of the next event; guarded by mu
	notable ring            // guarded by mu
	commits ring            // guarded by mu
	more    notify.Notifier // notified when an event is added
}

// Open returns a log with the notable events that its file has. A file that is
// damaged costs events, never the start; only one that can't be written to, or
// that a later version has written, is an error.
func Open(o Options) (*Log, error) {
	o.Notable = cmp.Or(o.Notable, 2048)
	o.Commits = cmp.Or(o.Commits, 1024)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	l := &Log{options: o, next: 1, audience: audience{came: make(chan struct{}, 1)}}
	l.notable.size, l.commits.size = o.Notable, o.Commits
	if o.Path == "" {
		return l, nil
	}
	kept, reserved, err := load(o.Path)
	if err != nil {
		return nil, fmt.Errorf("open events in %s: %w", o.Path, err)
	}
	for _, e := range kept {
		l.notable.add(e)
	}
	l.next = reserved + 1
	f := &file{path: o.Path, reserved: reserved + block}
	if err := f.rewrite(l.notable.events); err != nil {
		return nil, fmt.Errorf("open events: %w", err)
	}
	l.writer = startWriter(f, l.kept, 2*o.Notable, o.Logger)
	return l, nil
}

// Add gives an event its ID, its time unless it has one, and this node's name. It
// waits for no disk.
func (l *Log) Add(e Event) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	e.ID, e.Node = l.next, l.options.Node
	if e.Time.IsZero() {
		e.Time = time.Now()
	}
	e.Time = e.Time.UTC().Truncate(time.Microsecond)
	l.next++
	if e.Type == Commit {
		l.commits.add(e)
	} else {
		l.notable.add(e)
	}
	l.writer.take(e)
	l.more.Notify()
}

// kept returns the notable events.
func (l *Log) kept() []Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.notable.events
}

// Since returns the events that came after the one of an ID, oldest first, and a
// channel that is closed when there are more. gap tells that notable events after
// it are not kept any more, or that this log never had that ID; then the answer
// begins with the oldest that is kept. Zero means from the beginning, without a
// gap.
func (l *Log) Since(id uint64) (events []Event, gap bool, more <-chan struct{}) {
	if l == nil {
		return nil, false, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if id >= l.next {
		id, gap = 0, true
	} else if id != 0 && id < l.notable.dropped {
		gap = true
	}
	return merge(l.notable.since(id), l.commits.since(id)), gap, l.more.Next()
}

// Newest returns the ID of the newest event; zero if there was none.
func (l *Log) Newest() uint64 {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next - 1
}

// Close writes what is still to be written. What is added afterwards is kept in
// memory only.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	if err := l.writer.close(); err != nil {
		return fmt.Errorf("close events: %w", err)
	}
	return nil
}
