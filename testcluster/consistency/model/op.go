// Package model judges the operations on one row against the manual's promises, with the linearizability checker
// Porcupine. It knows nothing of clusters or protocols.
//
// A row holds a sequence of values, each followed by a space. A workload uses it either as a register, whose one value
// is replaced, or as a list, which only grows. No two operations write the same value, so each result identifies the
// writes that it reflects.
//
// [Judge] builds two kinds of history from the operations:
//
//   - All confirmed operations and a final read must be linearizable, as if there were one copy of the row.
//   - If reads are not confirmed, they may be stale, and may show writes that a failover then loses. Each session's
//     reads are checked only against the values that the session is owed.
//
// exceptions.go has the manual's exceptions to these promises.
package model

import (
	"fmt"
	"strings"
	"time"
)

// Kind is the type of an operation.
type Kind string

// Every kind except Add returns the row as it is after the operation.
const (
	Read   Kind = "read"
	Write  Kind = "write"  // replaces a register's value
	Swap   Kind = "swap"   // replaces a register's value if it equals Op.Old
	Append Kind = "append" // appends to a list
	Add    Kind = "add"    // appends unless the list has the value, so it is safe to retry
)

// Outcome is what the response allows a client to conclude.
type Outcome string

// The possible outcomes.
const (
	OK      Outcome = "ok"
	Refused Outcome = "refused" // never committed, so no read may show it
	Lost    Outcome = "lost"    // rolled back or lost in a failover, so only an unconfirmed read may show it
	Unknown Outcome = "unknown" // may take effect at any time after its call, or never
)

// Op is one operation, including its retries, and its result.
type Op struct {
	Client       int
	Node         string // the node that the client contacted
	Session      string `json:",omitempty"`
	Kind         Kind
	Key          string
	Value, Old   string        `json:",omitempty"`
	Call, Return time.Duration // on a monotonic clock
	Outcome      Outcome
	Reason       string `json:",omitempty"` // the error code, if the outcome is not OK
	Result       string `json:",omitempty"`
	Bookmark     string `json:",omitempty"` // of the response; only for diagnosis
	// SQL is set if the operation used the SQL API, unless it is a read that waits for a confirmation.
	SQL bool `json:",omitempty"`
	// Server is the host whose application responded, if any.
	Server string `json:",omitempty"`
	// OnWriter is set if the application served a read on the host that had last written the row.
	OnWriter bool `json:",omitempty"`
}

// String describes the operation, with only the end of a long result.
func (o *Op) String() string {
	return fmt.Sprintf("%.3f-%.3f s, client %d at %s: %s %s%s-> %s %s[%s]", o.Call.Seconds(), o.Return.Seconds(),
		o.Client, o.Node, o.Kind, o.Old, o.Value, o.Outcome, o.Reason, o.Result[max(0, len(o.Result)-30):])
}

// values splits a row into its values, which keep their spaces.
func values(row string) []string {
	all := strings.SplitAfter(row, " ")
	if all[len(all)-1] == "" {
		return all[:len(all)-1]
	}
	return all
}

// contains reports whether a row has the value.
func contains(row, value string) bool {
	return strings.HasPrefix(row, value) || strings.Contains(row, " "+value)
}
