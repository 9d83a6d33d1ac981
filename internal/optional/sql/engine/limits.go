package engine

import (
	"math"
	"time"

	"github.com/lsnode/lsnode/internal/optional/sql/worker"
)

// Limits on the resources that clients can hold in the worker. Responses are limited by size, not by row
// count.
const (
	maxResponse = 16 << 20 // bytes of rows in one buffered response
	maxValue    = 16 << 20
	maxTexts    = 100 // SQL texts that one client session may save with store_sql
	maxText     = 64 << 10
	maxRunning  = 16 // read requests that may run concurrently
	// maxWaiting limits the read requests that are waiting to run. It also limits the writers that are queued
	// for one database.
	maxWaiting = 256
	// maxWriters is the number of running or queued write requests, across all databases, at which new writers
	// are rejected. Requests that continue a transaction are exempt.
	maxWriters = 1024
	// maxLarge is the number of extra slots for reads whose large responses must wait for memory. Moving a read
	// to such a slot frees one of the regular slots for concurrent reads, so that small reads can still run.
	maxLarge = 16
	// maxOpen limits how many SQLite connections all idle clients together may hold. The one client per
	// database that holds the write lock is exempt.
	maxOpen    = 100
	maxCursors = 16 // cursor requests that are streaming rows concurrently
	maxDumps   = 8  // dumps that are streaming concurrently
	maxStreams = 1000
	// streamTTL is how long the server retains the state of an idle client that has no open transaction.
	streamTTL = 10 * time.Minute
)

// Limits on pooled connections and their statements.
const (
	maxIdle = 64 // idle connections, in all databases
	// maxIdleTime is how long an unused connection stays in the pool. It is short, so that the worker does not
	// keep unused files open.
	maxIdleTime   = time.Second
	maxCached     = 100 // prepared statements per connection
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
	// resultSize is the memory reserved in advance for each statement's result. It covers a result without columns,
	// or an error with a short message.
	resultSize = 256
	// memoryWait is the longest that one attempt to reserve memory waits for other responses to release theirs.
	memoryWait = 10 * time.Second
)

// budgetFor returns the size in bytes of the memory budget that all SQL responses share. Clients can also save
// SQL text on the server for reuse. That text has a separate limit of the same size.
func budgetFor(t worker.Task) int {
	if t.Limits.Memory <= 0 {
		return math.MaxInt / budgetShare
	}
	return int(min(t.Limits.Memory, math.MaxInt) / budgetShare)
}

// timeouts limits a transaction. The idle field is the longest pause between two of its requests, and the total
// field is its longest duration.
type timeouts struct{ idle, total time.Duration }

// timeoutsFor returns the idle and total timeouts for a transaction, or for a single statement if no
// transaction is open.
//
// A write blocks other writers, so it gets exactly the configured limits. A read gets at least 30 seconds. If
// the client requests a time limit, that limit overrides both timeouts.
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
