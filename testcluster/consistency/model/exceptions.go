package model

import (
	"math"
	"slices"
	"time"
)

// ProxyRetryWindow is how long after a commit the proxy still confirms it with a retry that changes nothing
// (docs/reference/proxy.md). A client must record a later success as Unknown.
const ProxyRetryWindow = 10 * time.Second

// captureWait is how long a SQL read on the primary waits for capture (docs/reference/sql.md).
const captureWait = time.Second

// mayForget reports whether the manual allows a session to see a write in this read, but not in a later one, although
// the write survives. That requires a commit that is not captured yet, and so is missing from the read's bookmark:
//
//   - A SQL read does not wait for a stalled capture (docs/reference/sql.md).
//   - The proxy of a former primary can omit that host's unconfirmed commits (docs/guarantees.md).
func (r Row) mayForget(read, write *Op) bool {
	if !read.SQL {
		return read.OnWriter && write.Outcome != OK
	}
	captured := write.Outcome == OK && write.Return < read.Call
	return !captured && slices.ContainsFunc(r.Stalls, func(s Stall) bool { return s.From <= read.Return && read.Call <= s.Until })
}

// Stall is a period in which the primary's capture may have been stalled.
type Stall struct{ From, Until time.Duration }

// Stalls infers the possible stalls from all operations on a database. A stall starts when a SQL read has taken as
// long as the primary waits for capture. It has ended when a later write is confirmed.
func Stalls(ops []*Op) (stalls []Stall) {
	for _, read := range ops {
		if !read.SQL || read.Kind != Read || read.Return-read.Call < captureWait {
			continue
		}
		s := Stall{From: read.Call + captureWait, Until: math.MaxInt64}
		for _, o := range ops {
			if o.Call > read.Return && o.Return < s.Until && o.Kind == Append && o.Outcome == OK {
				s.Until = o.Return
			}
		}
		stalls = append(stalls, s)
	}
	return stalls
}
