package hrana

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// Pipeline is the body of POST …/pipeline.
type Pipeline struct {
	Baton    string    `json:"baton,omitempty"`
	Requests []Request `json:"requests"`
}

// Request is one request in a pipeline. Type determines the other fields: execute (Stmt), batch (Batch),
// sequence and describe (SQL or SQLID), store_sql (SQL and SQLID), close_sql (SQLID), get_autocommit, or
// close.
type Request struct {
	Type  string  `json:"type"`
	Stmt  *Stmt   `json:"stmt,omitzero"`
	Batch *Batch  `json:"batch,omitzero"`
	SQL   *string `json:"sql,omitzero"`
	SQLID *int32  `json:"sql_id,omitzero"`
	// WantRows makes a "sequence" request (a script of SQL statements) return each statement's result in a
	// [BatchResult]. It is an lsnode extension to the protocol.
	WantRows bool `json:"want_rows,omitzero"`
	// Brief lets the node omit statistics and empty lists from those results. It is another extension, which a node
	// may ignore.
	Brief bool `json:"brief,omitzero"`
}

// Stmt is one statement with its arguments.
type Stmt struct {
	SQL       *string    `json:"sql,omitzero"`
	SQLID     *int32     `json:"sql_id,omitzero"`
	Args      []Value    `json:"args,omitempty"`
	NamedArgs []NamedArg `json:"named_args,omitempty"`
	WantRows  *bool      `json:"want_rows,omitzero"` // Whether to return the rows; nil means true.
	Index     Index      `json:"replication_index,omitempty"`
}

// NamedArg is an argument bound by name. The name may omit its ":", "@" or "$" prefix.
type NamedArg struct {
	Name  string `json:"name"`
	Value Value  `json:"value"`
}

// Batch is a list of statements, each of which may be conditional on the results of earlier ones.
type Batch struct {
	Steps []Step `json:"steps"`
	Index Index  `json:"replication_index,omitempty"`
}

// Step is one statement of a [Batch].
type Step struct {
	Condition *Condition `json:"condition,omitzero"`
	Stmt      Stmt       `json:"stmt"`
}

// Condition determines whether a step runs. Type is "ok" or "error" (with Step), "not" (with Cond), "and"
// or "or" (with Conds), or "is_autocommit".
type Condition struct {
	Type  string      `json:"type"`
	Step  int         `json:"step,omitzero"`
	Cond  *Condition  `json:"cond,omitzero"`
	Conds []Condition `json:"conds,omitempty"`
}

// Answer is the response body for a [Pipeline].
type Answer struct {
	Baton *string `json:"baton"` // nil if the stream is closed
	// BaseURL is always nil. Clients are never redirected, because any node can forward their requests.
	BaseURL *string  `json:"base_url"`
	Results []Result `json:"results"`
}

// Result is the outcome of one request in a pipeline. Either Response or Error is set.
type Result struct {
	Type     string    `json:"type"` // "ok" or "error"
	Response *Response `json:"response,omitzero"`
	Error    *Error    `json:"error,omitzero"`
}

// Response is the result of a successful request. Type repeats the request's type.
type Response struct {
	Type         string `json:"type"`
	Result       any    `json:"result,omitzero"` // a *StmtResult, *BatchResult or *Description, if the request has a result
	IsAutocommit *bool  `json:"is_autocommit,omitzero"`
}

// StmtResult is the result of executing a statement.
type StmtResult = StmtResultOf[[][]Value]

// StmtResultOf is a [StmtResult] whose rows have another representation, such as their encoding.
type StmtResultOf[Rows any] struct {
	Cols     []Col   `json:"cols"`
	Rows     Rows    `json:"rows"`
	Affected int64   `json:"affected_row_count"`
	RowID    *string `json:"last_insert_rowid"`
	Index    Index   `json:"replication_index,omitempty"`

	// Statistics that Hrana 3 requires in every result.
	RowsRead    int64   `json:"rows_read"`
	RowsWritten int64   `json:"rows_written"`
	DurationMS  float64 `json:"query_duration_ms"`
}

// Col is a column of a result.
type Col struct {
	Name     string  `json:"name"`
	DeclType *string `json:"decltype"` // nil if the column is an expression or has no declared type
}

// BatchResult holds a result or an error for each step, or neither if the step was skipped.
type BatchResult = BatchResultOf[[][]Value]

// BatchResultOf is to [BatchResult] what [StmtResultOf] is to [StmtResult].
type BatchResultOf[Rows any] struct {
	Results []*StmtResultOf[Rows] `json:"step_results"`
	Errors  []*Error              `json:"step_errors"`
	Index   Index                 `json:"replication_index,omitempty"`
}

// Description is the result of a describe request, which prepares a statement without running it.
type Description struct {
	Params     []Param `json:"params"`
	Cols       []Col   `json:"cols"`
	IsExplain  bool    `json:"is_explain"`
	IsReadonly bool    `json:"is_readonly"`
}

// Param is a parameter of a statement.
type Param struct {
	Name *string `json:"name"`
}

// Error is a protocol error. Code is a machine-readable name, usually an SQLite result code such as
// "SQLITE_BUSY" or one of this package's error codes.
type Error struct {
	Message string `json:"message"`
	Code    string `json:"code,omitempty"`
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

// Index is a replication index: a number that identifies a commit that a client has seen. Later commits have higher
// numbers. Clients send it as a JSON number or string.
type Index string

// The SQL worker process does not know the replication index, so it writes this placeholder into the JSON response
// for the node to replace. The placeholder cannot match user data, because quotation marks inside JSON strings
// are escaped.
const unset = `"replication_index":"@"`

// Unset is the placeholder for the replication index in an SQL result. The node's main process fills it in.
const Unset Index = "@"

// IndexText returns the encoded replication_index field twice, for a find-and-replace: first with the SQL worker's
// placeholder, then with index.
func IndexText(index uint64) (was, is []byte) {
	is = append(make([]byte, 0, 48), `"replication_index":"`...)
	return []byte(unset), append(strconv.AppendUint(is, index, 10), '"')
}

// UnmarshalJSON implements [json.Unmarshaler].
func (i *Index) UnmarshalJSON(b []byte) error {
	var number json.Number
	if err := json.Unmarshal(b, &number); err != nil { // json.Number also accepts a quoted number
		return fmt.Errorf("replication_index: %w", err)
	}
	*i = Index(number)
	return nil
}

// Number returns the index as an integer, or 0 if it is empty or invalid.
func (i Index) Number() uint64 {
	n, _ := strconv.ParseUint(string(i), 10, 64)
	return n
}

// Seen returns the highest replication_index of the pipeline's statements and batches, or 0 if they have none.
func (p *Pipeline) Seen() (newest uint64) {
	for _, r := range p.Requests {
		if r.Stmt != nil {
			newest = max(newest, r.Stmt.Index.Number())
		}
		if r.Batch != nil {
			newest = max(newest, r.Batch.Index.Number())
		}
	}
	return newest
}

// begins matches SQL that may open a transaction.
var begins = lazyregexp.New(`(?i)\b(BEGIN|SAVEPOINT)\b`)

// inTransaction reports whether these SQL requests might leave a transaction open. It errs toward true: an
// already open transaction counts, as does any mention of BEGIN or SAVEPOINT.
func (p *Pipeline) inTransaction() bool {
	open := ParseBaton(p.Baton).Transaction
	text := func(sql *string) { open = open || sql != nil && begins.MatchString(*sql) }
	for _, r := range p.Requests {
		text(r.SQL)
		if r.Stmt != nil {
			text(r.Stmt.SQL)
		}
		if r.Batch != nil {
			for _, step := range r.Batch.Steps {
				text(step.Stmt.SQL)
			}
		}
	}
	return open
}

// Failed returns a response in which every request failed with e.
//
// The response includes a new [Baton], the token that the client sends with its next request. If the client may
// be in a transaction, that baton makes later statements fail until ROLLBACK. This keeps the rest of the
// transaction from being committed on its own in autocommit mode.
func (p *Pipeline) Failed(e *Error) Answer {
	before := ParseBaton(p.Baton)
	next := NewBaton("", p.inTransaction(), before.NoKeys)
	next.State, next.Bookmark = before.State, before.Bookmark
	text := next.String()
	a := Answer{Baton: &text, Results: make([]Result, len(p.Requests))}
	for i := range a.Results {
		a.Results[i] = Result{Type: "error", Error: e}
	}
	return a
}
