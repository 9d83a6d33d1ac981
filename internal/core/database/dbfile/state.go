package dbfile

import (
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/core/events"
)

// fileState holds a database's [reconcile.State]. It is safe for concurrent use, and its mutex is never held
// during I/O, so reading the state does not block.
//
// The Handle changes from or to Closed only while Database.content is held as well.
type fileState struct {
	mu    sync.Mutex
	now   reconcile.State
	pages []uint32 // the pages to which the finding Unexplained refers

	onInvalid func(from, to reconcile.State)
}

// change applies edit under the mutex, and reports a transition that [reconcile.State.Allows] rejects. Such a
// transition still takes effect, because it records what has already happened to the file.
func (s *fileState) change(edit func()) (from reconcile.State) {
	s.mu.Lock()
	from = s.now
	edit()
	to := s.now
	s.mu.Unlock()
	if !from.Allows(to) {
		s.onInvalid(from, to)
	}
	return from
}

func (s *fileState) get() reconcile.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now
}

func (s *fileState) isOpen() bool { return s.get().Handle.IsOpen() }

func (s *fileState) setHandle(h reconcile.Handle) {
	s.change(func() {
		s.now.Handle = h
		if !h.IsOpen() && s.now.Access == reconcile.Demoted {
			s.now.Access = reconcile.ReadOnly
		}
	})
}

// moveAccess sets the access to "to" if it is one of "from", and reports whether it was.
func (s *fileState) moveAccess(to reconcile.Access, from ...reconcile.Access) bool {
	was := s.change(func() {
		if slices.Contains(from, s.now.Access) {
			s.now.Access = to
		}
	})
	return slices.Contains(from, was.Access)
}

// note replaces the finding.
func (s *fileState) note(f reconcile.Finding, pages ...uint32) {
	s.change(func() { s.now.Finding, s.pages = f, pages })
}

// unexplained returns the pages of the finding Unexplained, or nil if there is another finding.
func (s *fileState) unexplained() []uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now.Finding != reconcile.Unexplained {
		return nil
	}
	return s.pages
}

// Unfenced reports whether this process has made the database writable and has not yet succeeded in making it
// read-only again.
func (d *Database) Unfenced() bool { return d.state.get().Access == reconcile.Writable }

// noteUnfenced records that applications can write, and emits a fence event if that is new.
func (d *Database) noteUnfenced() {
	if d.state.moveAccess(reconcile.Writable, reconcile.ReadOnly, reconcile.Demoted) {
		now := time.Now()
		d.OpenedAt.Store(&now)
		d.Events.Add(events.Event{Type: events.Fence, Change: events.ChangeOpened, Database: d.Name})
	}
}

// noteFenced records that applications cannot write, and emits a fence event if that is new.
func (d *Database) noteFenced() {
	if d.state.moveAccess(reconcile.Demoted, reconcile.Writable) {
		d.Events.Add(events.Event{Type: events.Fence, Change: events.ChangeClosed, Database: d.Name})
	}
}

// NoteRejected records that the primary's log does not contain this replica's position. The next
// [Database.Settle] then finds out whether the replica must be quarantined before its repair.
func (d *Database) NoteRejected() { d.state.note(reconcile.PositionRejected) }
