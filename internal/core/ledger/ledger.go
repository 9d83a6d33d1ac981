package ledger

import (
	"container/list"
	"iter"
	"slices"
	"sync"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream"
)

// Entry is the state of one database on the primary.
type Entry struct {
	Position walstream.Position `json:"position"` // zero if the database is no longer replicated
	// Down is set while the primary does not serve the database, so that a follower may be unable to get a replica.
	Down bool `json:"down,omitempty"`
}

// Update holds the entries that changed between two numbers of an epoch. If After is 0, it holds the entries of all
// replicated databases.
type Update struct {
	Epoch   walstream.Epoch  `json:"epoch"`
	After   uint64           `json:"after"`
	Number  uint64           `json:"number"`
	Entries map[string]Entry `json:"entries,omitempty"`
}

// Ledger numbers the changes of all databases during one term as primary. It is safe for concurrent use.
type Ledger struct {
	epoch   walstream.Epoch
	changed notify.Notifier

	mu     sync.Mutex
	number uint64
	order  list.List // of *record, by ascending number
	byName map[string]*list.Element
	// removals counts the removed databases since the last pruning, and pruned is the newest number that it dropped.
	removals int
	pruned   uint64
}

type record struct {
	Entry
	name      string
	number    uint64 // of the last change
	committed uint64 // number of the last change that altered the database's content
	// served is the last position that was inherited, or recorded while the database was not down. A position that
	// is first recorded as down, as after a failed adoption, thus counts as a commit once it is served.
	served walstream.Position
}

// firstNumber is the number of an epoch's inherited positions.
const firstNumber = 1

// New returns the ledger of a primary that has inherited the given positions. Each database is down until it is
// recorded again.
func New(epoch walstream.Epoch, inherited map[string]walstream.Position) *Ledger {
	l := &Ledger{epoch: epoch, number: firstNumber, byName: map[string]*list.Element{}}
	for name, pos := range inherited {
		l.byName[name] = l.order.PushBack(&record{Entry: Entry{pos, true}, name: name, number: firstNumber, served: pos})
	}
	return l
}

// Record assigns the next number to a database's new state. It does nothing if the state is unchanged or l is nil.
func (l *Ledger) Record(name string, e Entry) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	element := l.byName[name]
	if element == nil {
		element = l.order.PushFront(&record{Entry: Entry{Down: true}, name: name})
		l.byName[name] = element
	}
	r := element.Value.(*record)
	if r.Entry == e {
		return
	}
	l.number++
	if !e.Down {
		if e.Position.TXID != r.served.TXID || e.Position.Checksum != r.served.Checksum {
			r.committed = l.number
		}
		r.served = e.Position
	}
	r.Entry, r.number = e, l.number
	l.order.MoveToBack(element)
	if e.Position.IsZero() {
		l.pruneLocked()
	}
	l.changed.Notify()
}

// pruneLocked counts a removal, and occasionally drops all but the newest maxRemovals.
func (l *Ledger) pruneLocked() {
	if l.removals++; l.removals < maxRemovals/5 {
		return
	}
	l.removals = 0
	kept := 0
	for _, r := range slices.Collect(l.afterLocked(0)) {
		if !r.Position.IsZero() {
			continue
		}
		if kept++; kept > maxRemovals {
			l.pruned = max(l.pruned, r.number)
			l.order.Remove(l.byName[r.name])
			delete(l.byName, r.name)
		}
	}
}

// Mark returns the mark that covers everything recorded so far.
func (l *Ledger) Mark() Mark {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Mark{Epoch: l.epoch, Number: l.number}
}

// Position returns a database's newest recorded position, which the log may not have yet. It is zero for an unknown database.
func (l *Ledger) Position(name string) walstream.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	if element := l.byName[name]; element != nil {
		return element.Value.(*record).Position
	}
	return walstream.Position{}
}

// Changed returns a channel that is closed when the next number is assigned.
func (l *Ledger) Changed() <-chan struct{} { return l.changed.Next() }

// maxRemovals limits the removed databases in an update that starts from nothing, so that it fits a message. Its receiver
// needs only the newest removals, in case a concurrent update has just listed those databases.
const maxRemovals = 5000

// Since returns the update for a follower that has received everything up to the given mark.
func (l *Ledger) Since(m Mark) Update {
	l.mu.Lock()
	defer l.mu.Unlock()
	u := Update{Epoch: l.epoch, Number: l.number, Entries: map[string]Entry{}}
	if m.Epoch == l.epoch && m.Number >= l.pruned {
		u.After = m.Number
	}
	removals := 0
	for r := range l.afterLocked(u.After) {
		if u.After == 0 && r.Position.IsZero() {
			if removals++; removals > maxRemovals {
				continue
			}
		}
		u.Entries[r.name] = r.Entry
	}
	return u
}

// CommittedAfter returns the databases that have new commits after the given number, and the current number.
func (l *Ledger) CommittedAfter(number uint64) (names []string, current uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for r := range l.afterLocked(number) {
		if r.committed > number {
			names = append(names, r.name)
		}
	}
	return names, l.number
}

// afterLocked yields the records that have changed after the given number, newest first, without visiting the others.
func (l *Ledger) afterLocked(number uint64) iter.Seq[*record] {
	return func(yield func(*record) bool) {
		for e := l.order.Back(); e != nil; e = e.Prev() {
			if r := e.Value.(*record); r.number <= number || !yield(r) {
				return
			}
		}
	}
}
