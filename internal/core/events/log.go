package events

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// Options configures a [Log].
type Options struct {
	Path    string       // events file; if empty, events are held in memory only
	Node    string       // name of this node, put into each event
	Notable int          // number of non-commit events to retain; default 2048
	Commits int          // number of commit events to retain; default 1024
	Logger  *slog.Logger // receives errors from writing the file; default: discard them
}

// Log holds the recent events of one node. Add does nothing on a nil *Log. A Log is safe for concurrent use.
type Log struct {
	options     Options
	writer      *writer // nil if there is no file
	subscribers subscribers

	mu      sync.Mutex
	next    uint64          // ID of the next event; guarded by mu
	notable ring            // events other than commits; guarded by mu
	commits ring            // guarded by mu
	more    notify.Notifier // notified when an event is added
}

// Open returns a log that contains the events stored in o.Path. Commit events are never stored. Open skips
// corrupt lines, so that a damaged file does not prevent the node from starting. It fails if the file cannot be
// read or rewritten, or has a newer format version.
func Open(o Options) (*Log, error) {
	o.Notable = cmp.Or(o.Notable, 2048)
	o.Commits = cmp.Or(o.Commits, 1024)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	l := &Log{options: o, next: 1, subscribers: subscribers{firstJoined: make(chan struct{}, 1)}}
	l.notable.size, l.commits.size = o.Notable, o.Commits
	if o.Path == "" {
		return l, nil
	}
	stored, reserved, err := load(o.Path)
	if err != nil {
		return nil, fmt.Errorf("open events in %s: %w", o.Path, err)
	}
	for _, e := range stored {
		l.notable.add(e)
	}
	l.next = reserved + 1
	f := &file{path: o.Path, reserved: reserved + idBlock}
	if err := f.rewrite(l.notable.events); err != nil {
		return nil, fmt.Errorf("open events: %w", err)
	}
	l.writer = startWriter(f, l.notableEvents, 2*o.Notable, o.Logger)
	return l, nil
}

// Add records an event. It sets the event's ID and node name, and its time if that is zero. It never waits
// for the disk.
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
	l.writer.enqueue(e)
	l.more.Notify()
}

// notableEvents returns the retained events other than commits.
func (l *Log) notableEvents() []Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.notable.events
}

// Since returns the events after id, oldest first, and a channel that is closed when another event is added. An
// id of zero selects all retained events.
//
// The gap result reports that the caller has missed events. Missed Commit events do not count.
//
// An id greater than [Log.Newest] also counts as a gap, and selects all retained events.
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

// Newest returns the ID to pass to [Log.Since] to get only future events. It is zero for a new log. After a
// restart it can be higher than the ID of any event, because the log skips every ID that the previous run may
// have used.
func (l *Log) Newest() uint64 {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next - 1
}

// Close writes the pending events and closes the file. Events added afterwards are held in memory only.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	if err := l.writer.close(); err != nil {
		return fmt.Errorf("close events: %w", err)
	}
	return nil
}
