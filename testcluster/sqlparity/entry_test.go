package sqlparity

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// client sends SQL for one database to one node.
type client struct {
	t        *testing.T
	node     *testcluster.Node
	database string
	token    string
	library  string // path of lsnode.so
	setup    string // shell commands that set the foreign key mode of the current script
}

// newRequest returns an HTTP request for /db/NAME/ followed by path. It uses GET if body is nil, and otherwise POSTs
// body as JSON.
func (c client) newRequest(path string, body any) *http.Request {
	c.t.Helper()
	method, text := http.MethodGet, []byte(nil)
	if body != nil {
		var err error
		text, err = json.Marshal(body)
		testenv.Must(c.t, err)
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.node.HTTP+"/db/"+c.database+"/"+path, bytes.NewReader(text))
	testenv.Must(c.t, err)
	r.Header.Set("Authorization", "Bearer "+c.token)
	return r
}

// do sends a request from the node's network namespace.
func (c client) do(r *http.Request) (*http.Response, error) {
	return (&http.Transport{DialContext: c.node.Dial, DisableKeepAlives: true}).RoundTrip(r)
}

// request sends the result of [client.newRequest], and returns the status and the response body.
func (c client) request(path string, body any) (status int, response []byte) {
	c.t.Helper()
	resp, err := c.do(c.newRequest(path, body))
	testenv.Must(c.t, err)
	defer resp.Body.Close()
	response, err = io.ReadAll(resp.Body)
	testenv.Must(c.t, err)
	return resp.StatusCode, response
}

// post sends body as JSON and returns a decoder for the response. It fails the test unless the status is 200.
func (c client) post(path string, body any) *json.Decoder {
	c.t.Helper()
	status, response := c.request(path, body)
	if status != http.StatusOK {
		c.t.Fatalf("%s: %d %s", path, status, response)
	}
	d := json.NewDecoder(bytes.NewReader(response))
	d.UseNumber()
	return d
}

func (s statement) hrana() *hrana.Stmt {
	stmt := &hrana.Stmt{SQL: &s.sql}
	for _, arg := range s.args {
		stmt.Args = append(stmt.Args, hrana.ValueOf(arg))
	}
	return stmt
}

// batch converts the statements to a Hrana (libSQL protocol) batch that stops at the first error.
func (u unit) batch() *hrana.Batch {
	b := new(hrana.Batch)
	for i, s := range u {
		b.Steps = append(b.Steps, hrana.Step{Stmt: *s.hrana()})
		if i > 0 {
			b.Steps[i].Condition = &hrana.Condition{Type: "ok", Step: i - 1}
		}
	}
	return b
}

func (c client) resultOf(r *hrana.StmtResult) result {
	converted := result{changed: r.Affected}
	for _, row := range r.Rows {
		values := make([]any, len(row))
		for i, v := range row {
			var err error
			values[i], err = v.Native()
			testenv.Must(c.t, err)
		}
		converted.rows = append(converted.rows, values)
	}
	return converted
}

// closeStream closes a session of the Hrana (libSQL) protocol, which rolls back any open transaction.
func (c client) closeStream(baton string) {
	c.post("v3/pipeline", hrana.Pipeline{Baton: baton, Requests: []hrana.Request{{Type: "close"}}})
}

// execute sends one statement to the Hrana pipeline endpoint, and updates the stream's baton.
func (c client) execute(baton *string, s statement) (result, *hrana.Error) {
	var response struct {
		Baton   string
		Results []struct {
			Response struct{ Result *hrana.StmtResult }
			Error    *hrana.Error
		}
	}
	p := hrana.Pipeline{Baton: *baton, Requests: []hrana.Request{{Type: "execute", Stmt: s.hrana()}}}
	testenv.Must(c.t, c.post("v3/pipeline", p).Decode(&response))
	if *baton = response.Baton; response.Results[0].Error != nil {
		return result{}, response.Results[0].Error
	}
	return c.resultOf(response.Results[0].Response.Result), nil
}

// pipeline sends each statement in a separate request to the Hrana (libSQL protocol) pipeline endpoint. All
// requests use one session.
func (c client) pipeline(u unit) (o outcome) {
	baton := ""
	for _, s := range u {
		r, e := c.execute(&baton, s)
		if e != nil {
			o.failure = e.Message
			break
		}
		o.results = append(o.results, r)
	}
	c.closeStream(baton)
	return o
}

// cursor sends the statements to the Hrana (libSQL protocol) cursor endpoint. It splits multiple statements
// into two requests on one session, so that a transaction can span both.
func (c client) cursor(u unit) (o outcome) {
	var head struct{ Baton string }
	for _, part := range []unit{u[:len(u)/2], u[len(u)/2:]} {
		if len(part) == 0 || o.failure != "" {
			continue
		}
		lines := c.post("v3/cursor", hrana.Cursor{Baton: head.Baton, Batch: part.batch()})
		head.Baton = ""
		testenv.Must(c.t, lines.Decode(&head))
		var step hrana.StmtResult
		for lines.More() {
			var e hrana.Entry
			testenv.Must(c.t, lines.Decode(&e))
			switch e.Type {
			case "row":
				step.Rows = append(step.Rows, e.Row)
			case "step_end":
				step.Affected = *e.Affected
				o.results, step.Rows = append(o.results, c.resultOf(&step)), nil
			case "step_error", "error":
				o.failure = e.Error.Message
			}
		}
	}
	c.closeStream(head.Baton)
	return o
}

func (c client) v1Execute(u unit) outcome {
	status, text := c.request("v1/execute", map[string]any{"stmt": u[0].hrana()})
	var response struct {
		Result  *hrana.StmtResult
		Message string
	}
	testenv.Must(c.t, json.Unmarshal(text, &response))
	if status != http.StatusOK {
		return outcome{failure: response.Message}
	}
	return outcome{results: []result{c.resultOf(response.Result)}}
}

func (c client) v1Batch(u unit) (o outcome) {
	var response struct{ Result hrana.BatchResult }
	testenv.Must(c.t, c.post("v1/batch", map[string]any{"batch": u.batch()}).Decode(&response))
	for i, r := range response.Result.Results {
		if r != nil {
			o.results = append(o.results, c.resultOf(r))
		} else if e := response.Result.Errors[i]; e != nil {
			o.failure = e.Message
		}
	}
	return o
}

// statements sends all statements in one request to POST /db/NAME/. The server must stop at the first error.
func (c client) statements(u unit) (o outcome) {
	var all []any
	for _, s := range u {
		params := []any{}
		for _, arg := range s.args {
			params = append(params, plainArgument(arg))
		}
		all = append(all, map[string]any{"q": s.sql, "params": params})
	}
	var response []struct {
		Error   string
		Results *struct {
			Rows    [][]any
			Written int64 `json:"rows_written"`
		}
	}
	testenv.Must(c.t, c.post("", map[string]any{"statements": all}).Decode(&response))
	for _, r := range response {
		o.failure += r.Error
		if r.Results != nil {
			o.results = append(o.results, result{c.plainRows(r.Results.Rows), r.Results.Written})
		}
	}
	return o
}

func plainArgument(v any) any {
	switch v := v.(type) {
	case []byte:
		return map[string][]byte{"base64": v}
	case float64:
		if math.IsInf(v, 0) {
			return hrana.ValueOf(v).Value
		}
		return json.Number(strconv.FormatFloat(v, 'e', -1, 64))
	}
	return v
}

// plainRows converts the base64 blobs in a JSON query result to byte slices. Numbers remain json.Number,
// because their text does not always show whether they are integers.
func (c client) plainRows(rows [][]any) [][]any {
	for _, row := range rows {
		for i, v := range row {
			if blob, ok := v.(map[string]any); ok {
				text, _ := blob["base64"].(string)
				var err error
				row[i], err = base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))
				testenv.Must(c.t, err)
			}
		}
	}
	return rows
}

// exec runs one statement through the SQL function lsnode_exec. It calls that function in the sqlite3 shell, on
// the follower's replica.
func (c client) exec(u unit) outcome {
	call := statement{"SELECT lsnode_exec(?" + strings.Repeat(", ?", len(u[0].args)) + ")", append([]any{u[0].sql}, u[0].args...)}
	return runShell(c.t, c.node.DB(c.database), ".load "+c.library+"\n"+c.setup, unit{call})
}

// asExec converts the outcome expected from plain SQLite into the one expected from the SQL function
// lsnode_exec. That function returns the first value of the first row, NULL for a query without rows, or else
// the number of changed rows.
func asExec(u unit, want outcome) outcome {
	if want.failure != "" {
		return want
	}
	var value any = int64(0)
	if r := want.results[0]; len(r.rows) > 0 {
		value = r.rows[0][0]
	} else if strings.HasPrefix(u[0].sql, "SELECT") {
		value = nil
	} else if u[0].changesRows() {
		value = r.changed
	} else if strings.HasPrefix(u[0].sql, "CREATE VIRTUAL") {
		// Accept any number of changed rows. Creating a virtual table can insert rows into its internal tables.
		value = anything{}
	}
	return outcome{results: []result{{rows: [][]any{{value}}}}}
}
