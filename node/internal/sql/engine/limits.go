package engine

import (
	"time"

	"github.com/lsnode/lsnode/node/internal/sql/worker"
)

// Limits on the resources that clients can hold in the worker. Responses are limited by size, not by row
// count.
const (
	maxResponse = 16 << 20
	maxValue    = 16 << 20
	maxTexts    = 100 // SQL texts that one client stream may save with store_sql
	maxText     = 64 << 10
	maxRunning  = 16  // requests running concurrently
	maxWaiting  = 256 // requests waiting to run
	maxOpen     = 100 // transactions open between requests
	maxCursors  = 16  // cursor requests that are streaming rows concurrently
	maxStreams  = 1000
	streamTTL   = 10 * time.Minute // how long an idle stream without a transaction is retained
)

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
