package ledger

import (
	"container/list"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// stallAfter is how long a replica may lack a position before readers stop waiting for it.
	stallAfter = time.Second
	// maxSteps limits the positions that are retained for one lagging replica. Further ones replace the last, which
	// only makes readers wait for more than they need.
	maxSteps = 32
)

// Tracker determines which marks a node's replicas have reached. Its cost depends on the number of replicas that
// lag, and not on the number of databases. It is safe for concurrent use.
type Tracker struct {
	relevant func(name string) bool
	changed  notify.Notifier

	mu       sync.Mutex
	received Mark // the end of the last update, and the current issuer
	replicas map[string]*replica
	lagging  list.List // of the *replica that have steps
	ahead    int       // number of replicas that are ahead of their entries
}

type replica struct {
	entry      Entry
	visible    walstream.Position // zero if there is no usable replica
	maxVisible walstream.Position
	steps      []step // the positions that the replica has yet to reach, oldest first
	ahead      bool
	lagging    *list.Element
}

// step is a position that all marks above a number require.
type step struct {
	after uint64
	pos   walstream.Position
	since time.Time
}

// NewTracker returns a Tracker for the databases that relevant selects. The issuer must be random and not 0.
func NewTracker(issuer uint64, relevant func(name string) bool) *Tracker {
	return &Tracker{relevant: relevant, received: Mark{Issuer: issuer}, replicas: map[string]*replica{}}
}

// Changed returns a channel that is closed when the result of [Tracker.Check] may have changed.
func (t *Tracker) Changed() <-chan struct{} { return t.changed.Next() }

// Observe records the position that a replica's readers are sure to see, which is zero if the replica is unusable,
// and the newest position that they may see.
func (t *Tracker) Observe(name string, visible, maxVisible walstream.Position) {
	if !t.relevant(name) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.replicaLocked(name)
	if visible.Compare(r.visible) < 0 || maxVisible.Compare(r.maxVisible) < 0 {
		t.received.Issuer++
		r.steps = append(r.steps[:0], step{pos: r.entry.Position})
	}
	r.visible, r.maxVisible = visible, maxVisible
	t.reviewLocked(name, r)
	t.changed.Notify()
}

// Apply records an update from the primary. It ignores one that is outdated or does not continue the earlier ones.
func (t *Tracker) Apply(u Update, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if u.Epoch > t.received.Epoch && u.After == 0 {
		t.received.Epoch, t.received.Number = u.Epoch, 0
		for name, r := range t.replicas {
			r.entry, r.steps = Entry{}, nil
			t.reviewLocked(name, r)
		}
	}
	after := t.received.Number
	if u.Epoch != t.received.Epoch || u.After > after || u.Number <= after {
		return
	}
	for name, e := range u.Entries {
		if t.relevant(name) {
			r := t.replicaLocked(name)
			r.expect(e, after, now)
			t.reviewLocked(name, r)
		}
	}
	if u.After == 0 { // The update is complete, but the primary may have forgotten old removals.
		for name, r := range t.replicas {
			if _, listed := u.Entries[name]; !listed {
				r.expect(Entry{}, after, now)
				t.reviewLocked(name, r)
			}
		}
	}
	t.received.Number = u.Number
	t.changed.Notify()
}

// expect records an entry that has changed at some number above after.
func (r *replica) expect(e Entry, after uint64, now time.Time) {
	r.entry = e
	// An entry moves backwards if its database is removed, or if the primary fails to log a transaction.
	for i := range r.steps {
		if r.steps[i].pos.Compare(e.Position) > 0 {
			r.steps[i].pos = e.Position
		}
	}
	if len(r.steps) == maxSteps {
		r.steps[maxSteps-1].pos = e.Position
		return
	}
	r.steps = append(r.steps, step{after, e.Position, now})
}

func (t *Tracker) replicaLocked(name string) *replica {
	if t.replicas[name] == nil {
		t.replicas[name] = &replica{}
	}
	return t.replicas[name]
}

// reviewLocked drops the steps that a replica has reached, and updates the summaries of all replicas. It forgets a
// database that neither the primary nor this node has.
func (t *Tracker) reviewLocked(name string, r *replica) {
	r.steps = slices.DeleteFunc(r.steps, func(s step) bool { return s.pos.Compare(r.visible) <= 0 })
	switch lags := len(r.steps) > 0; {
	case lags && r.lagging == nil:
		r.lagging = t.lagging.PushBack(r)
	case !lags && r.lagging != nil:
		t.lagging.Remove(r.lagging)
		r.lagging = nil
	}
	if r.ahead {
		t.ahead--
	}
	if r.ahead = r.maxVisible.Compare(r.entry.Position) > 0; r.ahead {
		t.ahead++
	}
	if r.lagging == nil && r.entry.Position.IsZero() && r.visible.IsZero() && r.maxVisible.IsZero() {
		delete(t.replicas, name)
	}
}

// Seen returns a mark that covers everything that local readers may have seen. Its epoch and number are those of
// the last update, or zero.
func (t *Tracker) Seen() Mark {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.received
	m.Ahead = t.ahead > 0 || m.Epoch == 0
	return m
}

// Verdict is the result of [Tracker.Check].
type Verdict int

// The verdicts.
const (
	Reached    Verdict = iota // the replicas have everything that the mark covers
	Unresolved                // the tracker does not know what the mark covers; ask the primary
	Behind                    // a replica has yet to apply a transaction
	Stalled                   // a replica has been behind for so long that waiting is pointless
)

// Check reports whether the replicas have reached a mark. Another node's mark that is Ahead is always Unresolved.
// Replace it with the end of an update that was requested after the mark arrived.
func (t *Tracker) Check(m Mark, now time.Time) Verdict {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case m.Issuer == t.received.Issuer:
		return Reached
	case m.Ahead || t.received.Epoch == 0 || !t.received.Covers(m):
		return Unresolved
	case m.Epoch < t.received.Epoch:
		m.Number = firstNumber
	}
	for e := t.lagging.Front(); e != nil; e = e.Next() {
		r := e.Value.(*replica)
		switch s := r.steps[0]; {
		case s.after >= m.Number, r.entry.Down && r.visible.IsZero():
		case now.Sub(s.since) > stallAfter:
			return Stalled
		default:
			return Behind
		}
	}
	return Reached
}

// Complete reports whether this node has a usable replica of every database that the primary serves. A database
// that was created a moment ago does not count, because lacking it is ordinary lag. The second result is false
// until the first update has arrived.
func (t *Tracker) Complete(now time.Time) (complete, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for e := t.lagging.Front(); e != nil; e = e.Next() {
		r := e.Value.(*replica)
		if s := r.steps[0]; r.visible.IsZero() && !r.entry.Down && (s.after == 0 || now.Sub(s.since) > stallAfter) {
			return false, true
		}
	}
	return t.received.Epoch != 0, t.received.Epoch != 0
}
