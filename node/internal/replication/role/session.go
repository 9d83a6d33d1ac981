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
	Leaving atomic.Bool     // This node is handing over or shutting down, so no new write may start.
	First   *FirstWrite

	opened atomic.Bool // Set once the databases have become writable in this term.
}

// FirstWrite records when the first application commit of a term was captured.
type FirstWrite struct {
	done     atomic.Bool
	At       time.Time     // valid once Captured is closed
	Captured chan struct{} // closed at the first commit
}

// NewFirstWrite returns a FirstWrite for a new term.
func NewFirstWrite() *FirstWrite { return &FirstWrite{Captured: make(chan struct{})} }

// Record is called for each captured transaction. Only the first call has an effect.
func (f *FirstWrite) Record() {
	if f.done.Load() || !f.done.CompareAndSwap(false, true) {
		return
	}
	f.At = time.Now()
	close(f.Captured)
}
