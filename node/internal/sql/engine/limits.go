package engine

import (
	"math"
	"time"

	"github.com/lsnode/lsnode/node/internal/sql/worker"
)

// Limits on the resources that clients can hold in the worker. Responses are limited by size, not by row
// count.
const (
	maxResponse = 16 << 20 // bytes of columns, rows and long error messages in one buffered response
	maxValue    = 16 << 20
	maxTexts    = 100 // SQL texts that one client session may save with store_sql
	maxText     = 64 << 10
	maxRunning  = 16 // read requests that may run concurrently
	// maxWaiting limits the read requests that are waiting to run. It also limits the writers that are queued
	// for one database.
	maxWaiting = 256
	// maxWriters limits the write requests that are running or queued, across all databases.
	maxWriters = 1024
	// maxLarge limits the read requests that stop counting against maxRunning because they had to wait for
	// memory. Other reads can run in their place.
	maxLarge = 16
	// maxOpen limits the SQLite connections that clients hold between requests. Connections with the write lock
	// do not count.
	maxOpen    = 100
	maxCursors = 16 // cursor requests that are streaming rows concurrently
	maxDumps   = 8  // dumps that are streaming concurrently
	maxStreams = 1000
	// streamTTL is how long the server retains the state of an idle client that has no open transaction.
	streamTTL = 10 * time.Minute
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
	// memoryWait is the longest that one attempt to reserve memory waits for other responses to release theirs.
	memoryWait = 10 * time.Second
)

// budgetFor returns the size in bytes of the memory budget that responses share. SQL saved with store_sql has a
// separate limit of the same size.
func budgetFor(t worker.Task) int {
	if t.Limits.Memory <= 0 {
		return math.MaxInt / budgetShare
	}
	return int(min(t.Limits.Memory, math.MaxInt) / budgetShare)
}

// timeouts limits a transaction. The idle field is the longest pause between two of its requests, and the total
// field is its longest duration.
type timeouts struct{ idle, total time.Duration }

// timeoutsFor returns the timeouts for a transaction or, if the open argument is false, for a single statement.
// Writes get the node's configured limits (t.Limits), because they block other writers of the database file.
// The timeouts for reads are the same or longer. A nonzero t.Time replaces both timeouts, for reads and writes
// alike.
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
