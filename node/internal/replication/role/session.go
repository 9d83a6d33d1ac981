package role

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/replication/quorum"
)

// Session is the state of one of this node's terms as primary.
type Session struct {
	*database.Session
	Ctx     context.Context // canceled when the term ends
	End     func(why error) // ends the term early, so that another node can take over
	Barrier *quorum.Barrier // tracks which positions are durable on a quorum
	// Leaving is set while this node hands over the primary role or shuts down. The SQL service and the proxies
	// then admit no new writes.
	Leaving atomic.Bool
	First   *FirstWrite

	opened atomic.Bool // Set once Roles.Opened has found the databases writable in this term.
}

// FirstWrite records when the first application commit of a term was captured.
type FirstWrite struct {
	done atomic.Bool
	// At is the time at which the term's first commit was captured. Read it only after Captured is closed.
	At       time.Time
	Captured chan struct{} // closed at the first commit
}

// NewFirstWrite returns a FirstWrite for a new term.
func NewFirstWrite() *FirstWrite { return &FirstWrite{Captured: make(chan struct{})} }

// Record stores the current time as that of the term's first commit, and closes f.Captured. Only the first call
// has an effect.
func (f *FirstWrite) Record() {
	if f.done.Load() || !f.done.CompareAndSwap(false, true) {
		return
	}
	f.At = time.Now()
	close(f.Captured)
}
