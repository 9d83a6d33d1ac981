package role

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/replication/onecopy"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
)

// Session is the state of one of this node's terms as primary.
type Session struct {
	*database.Session
	Ctx     context.Context // canceled when the term ends
	End     func(why error) // ends the term early, so that another node can take over
	Barrier *quorum.Barrier // tracks which positions are durable on a quorum
	// Transfers shows which voters are receiving the commits that they lack.
	Transfers quorum.Transfers
	// LogFailure is the error of the last periodic sync of the transaction log, or nil.
	LogFailure atomic.Pointer[error]
	// Silent reports whether a node has not renewed the lease for so long that callers should not wait for it.
	Silent func(node string) bool
	First  *FirstWrite
	Began  time.Time
	Exits  atomic.Int64 // counts the voters' announcements of their exit

	OneCopy *onecopy.Term // confirms writes with one copy beside a witness
	Exited  onecopy.Exits // the voters that have exited while a quorum keeps running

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
	next atomic.Pointer[FirstWrite] // see [FirstWrite.Next]
	// At is the time at which the term's first commit was captured. Read it only after Captured is closed.
	At time.Time
	// Captured is closed once lsnode has read the first application commit of this term as primary.
	Captured chan struct{}
}

// NewFirstWrite returns a FirstWrite for a new term.
func NewFirstWrite() *FirstWrite { return &FirstWrite{Captured: make(chan struct{})} }

// Next returns a FirstWrite for the term's first commit from now on.
func (f *FirstWrite) Next() *FirstWrite {
	if next := f.next.Load(); next == nil || next.done.Load() {
		f.next.CompareAndSwap(next, NewFirstWrite())
	}
	return f.next.Load()
}

// Record signals that the primary has seen an application commit of its term. Only the first call saves the time.
func (f *FirstWrite) Record() {
	if next := f.next.Load(); next != nil {
		next.Record()
	}
	if f.done.Load() || !f.done.CompareAndSwap(false, true) {
		return
	}
	f.At = time.Now()
	close(f.Captured)
}
