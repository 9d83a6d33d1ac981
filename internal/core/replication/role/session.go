package role

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
)

// Session is the state of one of this node's terms as primary.
type Session struct {
	*database.Session
	Ctx     context.Context // canceled when the term ends
	End     func(why error) // ends the term early, so that another node can take over
	Barrier *quorum.Barrier // tracks which positions are durable on a quorum
	// Silent reports whether a node has not renewed the lease for so long that callers should not wait for it.
	Silent func(node string) bool
	First  *FirstWrite
	Began  time.Time
	Exits  atomic.Int64 // counts the voters' announcements of their exit

	// opened records that this primary has finished making its databases writable. It stays set for the term.
	opened atomic.Bool
}

// Within returns a context that ends with ctx or with the term.
func (s *Session) Within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.Ctx, cancel)
	return ctx, func() { stop(); cancel() }
}

// FirstWrite records when the first application commit of a term was captured.
type FirstWrite struct {
	done atomic.Bool
	// At is the time at which the term's first commit was captured. Read it only after Captured is closed.
	At time.Time
	// Captured is closed once lsnode has read the first application commit of this term as primary.
	Captured chan struct{}
}

// NewFirstWrite returns a FirstWrite for a new term.
func NewFirstWrite() *FirstWrite { return &FirstWrite{Captured: make(chan struct{})} }

// Record signals that the primary has seen the first application commit of its term, and saves the time. Later
// calls do nothing.
func (f *FirstWrite) Record() {
	if f.done.Load() || !f.done.CompareAndSwap(false, true) {
		return
	}
	f.At = time.Now()
	close(f.Captured)
}
