package engine

import (
	"time"

	"github.com/lsnode/lsnode/node/internal/sql/worker"
)

// Bounds on what clients can make the worker hold. Rows are not counted, but what they take.
const (
	maxAnswer   = 16 << 20
	maxValue    = 16 << 20
	maxTexts    = 100 // that a stream keeps
	maxText     = 64 << 10
	atOnce      = 16  // requests that run
	mayWait     = 256 // requests that wait for one of those to end
	maxOpen     = 100 // transactions
	maxCursors  = 16  // of which the rows go out as they come
	maxStreams  = 1000
	streamsLive = 10 * time.Minute // without a transaction
)

// limit is how long a transaction may take, and be silent between two requests.
type limit struct{ silent, all time.Duration }

// limitOf returns that of a statement, or of the transaction that it is part of. One that has the write
// lock keeps the application's own writers waiting; what only reads may always take longer.
func limitOf(t worker.Task, open, writes bool) limit {
	l := limit{silent: max(30*time.Second, t.Limits.Idle), all: max(5*time.Minute, t.Limits.Time)}
	if !open {
		l.all = max(30*time.Second, t.Limits.Time)
	}
	if writes {
		l = limit{silent: t.Limits.Idle, all: t.Limits.Time}
	}
	if t.Time > 0 {
		l.silent, l.all = t.Time, t.Time
	}
	return l
}
