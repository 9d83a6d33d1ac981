package engine

import (
	"math"
	"time"

	"github.com/lsnode/lsnode/node/internal/sql/worker"
)

// Limits on the resources that clients can hold in the worker. Responses are limited by size, not by row
// count.
const (
	maxResponse = 16 << 20 // bytes of columns, rows and long error messages in one response
	maxValue    = 16 << 20
	maxTexts    = 100 // SQL texts that one client stream may save with store_sql
	maxText     = 64 << 10
	maxRunning  = 16   // reading requests that run concurrently
	maxWaiting  = 256  // readers that may wait for a slot; also the writers that may queue for one database
	maxWriters  = 1024 // writing requests in all databases
	maxLarge    = 16   // readers that may give up their maxRunning slot because they have to wait for memory
	maxOpen     = 100  // connections that idle streams may hold, not counting those with the write lock
	maxCursors  = 16   // cursor requests that are streaming rows concurrently
	maxDumps    = 8    // dumps that are streaming concurrently
	maxStreams  = 1000
	streamTTL   = 10 * time.Minute // how long an idle stream without a transaction is retained
)

// Limits on pooled connections and their statements.
const (
	maxIdle       = 64          // idle connections, in all databases
	maxIdleTime   = time.Second // short, so that the worker does not keep unused files open
	maxCached     = 100         // prepared statements per connection
	maxCachedText = 4 << 10
)

// Parameters of the memory budget for responses.
const (
	// The budget for responses is Limits.Memory / budgetShare. It is only a fraction because the budget counts
	// a response's encoded size, while the response also occupies memory as Go values and later as garbage.
	budgetShare = 4
	// freeResponse is the number of bytes that a response may use without reserving memory from the budget, so
	// that small requests never wait for memory.
	freeResponse = 16 << 10
	// resultSize is the estimated size in bytes of a result without columns and rows, or of a short error.
	resultSize = 256
	// memoryWait is the longest that a request waits for other responses to release memory.
	memoryWait = 10 * time.Second
)

// budgetFor returns how many bytes all responses together may use. SQL saved with store_sql has a separate
// limit of the same size.
func budgetFor(t worker.Task) int {
	if t.Limits.Memory <= 0 {
		return math.MaxInt / budgetShare
	}
	return int(min(t.Limits.Memory, math.MaxInt) / budgetShare)
}

// timeouts limits a transaction: idle is the longest pause between two of its requests, and total is its
// longest duration.
type timeouts struct{ idle, total time.Duration }

// timeoutsFor returns the timeouts for an open transaction or, if open is false, for a single statement.
// Writes get the limits in t.Limits, because they block other writers of the database file. Reads get
// limits that are at least as long. A nonzero t.Time overrides all of these limits.
func timeoutsFor(t worker.Task, open, writes bool) timeouts {
	l := timeouts{idle: max(30*time.Second, t.Limits.Idle), total: max(5*time.Minute, t.Limits.Time)}
	if !open {
		l.total = max(30*time.Second, t.Limits.Time)
	}
	if writes {
		l = timeouts{idle: t.Limits.Idle, total: t.Limits.Time}
	}
	if t.Time > 0 {
		l.idle, l.total = t.Time, t.Time
	}
	return l
}
