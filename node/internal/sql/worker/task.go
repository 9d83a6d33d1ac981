package worker

import (
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// Task says for what a pipeline is run. The node decides about it.
type Task struct {
	Node    string        // ID of this node, for batons
	Path    string        // of the database's file
	Primary bool          // this node is; else what writes is refused, with [Elsewhere]
	Write   bool          // who asks may write
	Form    hrana.Form    // of the answer
	Time    time.Duration // that a transaction may take, and be silent; 0: as Limits have it
	Limits  Limits
}

// Limits are what the node's settings let clients take.
type Limits struct {
	Idle   time.Duration // that a transaction may be silent which has the write lock
	Time   time.Duration // that such a transaction may take in all, or a statement that writes
	Memory int64         // bytes of SQLite's in the process
}

const (
	// Elsewhere is the status of an answer that says that the pipeline is for the primary, and that
	// nothing of it was done.
	Elsewhere = http.StatusMisdirectedRequest
	// Commits is the header that says how many commits a pipeline has made.
	Commits = "Lsnode-Commits"
	// Rows is the header of an answer to a cursor that goes on for as long as somebody reads it.
	Rows = "Lsnode-Rows"
)

// Query returns a task as it travels, and [TaskOf] reads it.
func (t Task) Query() string {
	return url.Values{
		"node": {t.Node}, "path": {t.Path}, "primary": {strconv.FormatBool(t.Primary)},
		"write": {strconv.FormatBool(t.Write)},
		"form":  {string(t.Form)}, "time": {t.Time.String()},
		"most-idle": {t.Limits.Idle.String()}, "most-time": {t.Limits.Time.String()},
		"most-memory": {strconv.FormatInt(t.Limits.Memory, 10)},
	}.Encode()
}

// TaskOf reads what the node has written.
func TaskOf(q url.Values) Task {
	t := Task{Node: q.Get("node"), Path: q.Get("path"), Primary: q.Get("primary") == "true",
		Write: q.Get("write") == "true", Form: hrana.Form(q.Get("form"))}
	t.Time, _ = time.ParseDuration(q.Get("time"))
	t.Limits.Idle, _ = time.ParseDuration(q.Get("most-idle"))
	t.Limits.Time, _ = time.ParseDuration(q.Get("most-time"))
	t.Limits.Memory, _ = strconv.ParseInt(q.Get("most-memory"), 10, 64)
	return t
}
