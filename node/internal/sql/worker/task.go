package worker

import (
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// Task holds the parameters that the node sets for running a pipeline.
type Task struct {
	Node string // ID of this node; the worker puts it in the stream handles (batons) that clients get
	Path string // Path of the database file.
	// This node is primary. If false, a write by a client with write permission gets [StatusNeedsPrimary].
	Primary bool
	Write   bool          // the client has write permission
	Form    hrana.Form    // response format
	Time    time.Duration // overrides the idle and total timeouts in Limits if not zero
	Limits  Limits
}

// Limits are the node's configured resource limits for client SQL.
type Limits struct {
	Idle   time.Duration // maximum idle time of a transaction that holds the write lock
	Time   time.Duration // maximum duration of a write transaction or statement
	Memory int64         // SQLite heap limit for the whole process, in bytes
}

const (
	// StatusNeedsPrimary is the HTTP status for a pipeline that had no effect and must run on the primary.
	StatusNeedsPrimary = http.StatusMisdirectedRequest
	// HeaderCommits is the response header with the number of commits that a pipeline made.
	HeaderCommits = "Lsnode-Commits"
	// HeaderRows is the response header that marks a streamed cursor, whose rows are sent as they are produced.
	HeaderRows = "Lsnode-Rows"
)

// Query encodes the task as a URL query string, which [TaskOf] decodes.
func (t Task) Query() string {
	return url.Values{
		"node": {t.Node}, "path": {t.Path}, "primary": {strconv.FormatBool(t.Primary)},
		"write": {strconv.FormatBool(t.Write)},
		"form":  {string(t.Form)}, "time": {t.Time.String()},
		"most-idle": {t.Limits.Idle.String()}, "most-time": {t.Limits.Time.String()},
		"most-memory": {strconv.FormatInt(t.Limits.Memory, 10)},
	}.Encode()
}

// TaskOf decodes a task encoded by [Task.Query].
func TaskOf(q url.Values) Task {
	t := Task{Node: q.Get("node"), Path: q.Get("path"), Primary: q.Get("primary") == "true",
		Write: q.Get("write") == "true", Form: hrana.Form(q.Get("form"))}
	t.Time, _ = time.ParseDuration(q.Get("time"))
	t.Limits.Idle, _ = time.ParseDuration(q.Get("most-idle"))
	t.Limits.Time, _ = time.ParseDuration(q.Get("most-time"))
	t.Limits.Memory, _ = strconv.ParseInt(q.Get("most-memory"), 10, 64)
	return t
}
