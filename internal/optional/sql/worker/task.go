package worker

import (
	"encoding/binary"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/node/api/hrana"
)

// Task holds the parameters that the node sets for running a pipeline.
type Task struct {
	// Node is the ID of the node that runs this task. The ID can be included in the baton, a token that the
	// client sends with its next request. That request is then routed to the same node.
	Node string
	Path string // Path of the database file.
	// Primary is set if this node is the primary. Otherwise, writes are rejected or referred to the primary
	// with [StatusNeedsPrimary].
	Primary bool
	Write   bool       // the client has write permission
	Open    bool       // the pipeline continues an open transaction
	Form    hrana.Form // response format
	// Time is the time limit that the client requested for its statements and transactions. If positive, it
	// replaces the node's idle and total timeouts, for both reads and writes.
	Time   time.Duration
	Limits Limits
	// DataVersion is the value of PRAGMA data_version. It identifies a position that the file has already reached.
	DataVersion int64
	// Arrival is a sequence number that [Serve] assigns to incoming tasks, or zero if unknown. Tasks that
	// arrive together get the same number.
	//
	// After a task arrives, it needs a check that its database file has not been replaced. A check made for an
	// equal or higher number is recent enough, so the task can reuse that check.
	Arrival uint64
}

// Limits are the node's configured resource limits for client SQL.
type Limits struct {
	Idle   time.Duration // maximum idle time of a transaction that holds the write lock
	Time   time.Duration // maximum duration of a write transaction or write statement
	Memory int64         // SQLite's heap limit for the whole process, in bytes; also sizes the memory for responses
}

// StatusNeedsPrimary is the HTTP status for a pipeline that had no effect and must run on the primary.
const StatusNeedsPrimary = http.StatusMisdirectedRequest

// taskNumbers is the number of integers with which an encoded task starts.
const taskNumbers = 11

// encode returns the task as taskNumbers variable-length integers, followed by its strings.
func (t Task) encode() []byte {
	b := make([]byte, 0, 48+len(t.Node)+len(t.Path)+len(t.Form))
	for _, n := range [taskNumbers]int64{
		int64(len(t.Node)), int64(len(t.Path)), int64(len(t.Form)),
		int64(flag(t.Primary)), int64(flag(t.Write)), int64(flag(t.Open)),
		int64(t.Time), int64(t.Limits.Idle), int64(t.Limits.Time), t.Limits.Memory, t.DataVersion,
	} {
		b = binary.AppendVarint(b, n)
	}
	return append(append(append(b, t.Node...), t.Path...), t.Form...)
}

// decodeTask decodes the task at the start of b, and returns the remaining bytes.
func decodeTask(b []byte) (t Task, rest []byte, err error) {
	var n [taskNumbers]int64
	for i := range n {
		var size int
		if n[i], size = binary.Varint(b); size <= 0 {
			return t, nil, errMalformed
		}
		b = b[size:]
	}
	var texts [3]string
	for i := range texts {
		if n[i] < 0 || n[i] > int64(len(b)) {
			return t, nil, errMalformed
		}
		texts[i], b = string(b[:n[i]]), b[n[i]:]
	}
	return Task{
		Node: texts[0], Path: texts[1], Form: hrana.Form(texts[2]), Primary: n[3] != 0, Write: n[4] != 0, Open: n[5] != 0,
		Time: time.Duration(n[6]), Limits: Limits{Idle: time.Duration(n[7]), Time: time.Duration(n[8]), Memory: n[9]},
		DataVersion: n[10],
	}, b, nil
}
