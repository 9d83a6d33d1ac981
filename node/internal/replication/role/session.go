package role

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/replication/quorum"
)

// Session is this node's work as primary in one term.
type Session struct {
	*database.Session
	Ctx     context.Context // ends with the term
	End     func(why error) // has it end by itself, so that another node takes over
	Barrier *quorum.Barrier // what a majority has on disk
	Leaving atomic.Bool     // a switchover is under way: no write is to begin
	First   *FirstWrite

	opened atomic.Bool // all databases were open for writing
}

// FirstWrite is when an application's first commit of a term was captured.
type FirstWrite struct {
	done atomic.Bool
	At   time.Time     // valid once Came is closed
	Came chan struct{} // closed then
}

// NewFirstWrite returns that of a term that begins.
func NewFirstWrite() *FirstWrite { return &FirstWrite{Came: make(chan struct{})} }

// Wrote is called for each captured transaction.
func (f *FirstWrite) Wrote() {
	if f.done.Load() || !f.done.CompareAndSwap(false, true) {
		return
	}
	f.At = time.Now()
	close(f.Came)
}
