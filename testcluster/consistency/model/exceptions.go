package model

import (
	"math"
	"slices"
	"time"
)

// captureWait is how long a SQL read on the primary waits for capture (docs/reference/sql.md).
const captureWait = time.Second

// mayForget reports whether the manual allows a session to see a write in this read, but not in a later one, although
// the write survives. That requires a commit that is not captured yet, and so is missing from the read's bookmark:
//
//   - A SQL read does not wait for a stalled capture (docs/reference/sql.md).
//   - The proxy of a former primary can omit that host's unconfirmed commits (docs/guarantees.md).
func (r Row) mayForget(read, write *Op) bool {
	if !read.SQL {
		onPrimary := slices.ContainsFunc(r.Terms, func(t Term) bool { return t.served(read) })
		return read.OnWriter && !onPrimary && write.Outcome != OK
	}
	captured := write.Outcome == OK && write.Return < read.Call
	return !captured && slices.ContainsFunc(r.Stalls, func(s Stall) bool { return s.From <= read.Return && read.Call <= s.Until })
}

// Term is a period in which a node was seen to be a writable primary.
type Term struct {
	Node        string
	From, Until time.Duration
}

// served reports whether the application on the term's host served a read entirely within the term.
func (t Term) served(read *Op) bool {
	return t.Node == read.Server && t.From <= read.Call && read.Return <= t.Until
}

// Stall is a period in which the primary's capture may have been stalled.
type Stall struct{ From, Until time.Duration }

// Stalls infers the possible stalls from all operations on a database. A stall starts when a SQL read has taken as
// long as the primary waits for capture. It has ended when a later write is confirmed. A read that gives up on capture
// succeeds, so a failed read is no sign of a stall.
func Stalls(ops []*Op) (stalls []Stall) {
	for _, read := range ops {
		if !read.SQL || read.Kind != Read || read.Outcome != OK || read.Return-read.Call < captureWait {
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
