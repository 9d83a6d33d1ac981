package engine

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// cursor runs statements as a cursor request. It returns the response without its first line, and whether
// the rows were streamed.
func (c *client) cursor(statements ...string) (lines string, streamed bool) {
	c.t.Helper()
	batch := new(hrana.Batch)
	for _, sql := range statements {
		batch.Steps = append(batch.Steps, hrana.Step{Stmt: hrana.Stmt{SQL: &sql}})
	}
	body, err := json.Marshal(hrana.Pipeline{Baton: c.baton, Requests: []hrana.Request{{Type: "batch", Batch: batch}}})
	if err != nil {
		c.t.Fatal(err)
	}
	w := c.post(hrana.FormCursor, string(body))
	first, rest, _ := strings.Cut(w.Body.String(), "\n")
	var head hrana.CursorHead
	if err := json.Unmarshal([]byte(first), &head); err != nil || w.Code != http.StatusOK {
		c.t.Fatalf("%d: %.200s: %v", w.Code, first, err)
	}
	if c.baton = ""; head.Baton != nil {
		c.baton = *head.Baton
	}
	return rest, w.streamed
}

// recorder implements [worker.Responder] by storing the response.
type recorder struct {
	Code     int
	Body     bytes.Buffer
	streamed bool
}

func (r *recorder) Send(status int, _ bool, body []byte) {
	r.Code, r.Body = status, *bytes.NewBuffer(body)
}
func (r *recorder) Write(rows []byte) (int, error) { return r.Body.Write(rows) }
func (r *recorder) End()                           { r.Code, r.streamed = http.StatusOK, true }

// post sends a pipeline to the server and requests the response in the given form.
func (c *client) post(form hrana.Form, pipeline string) *recorder {
	task := c.task
	task.Form = form
	w := new(recorder)
	(&handler{server: c.server}).Run(c.t.Context(), task, []byte(pipeline), w)
	return w
}

// Requests in libSQL's older "statements" format, which DBeaver's driver sends, run with their parameters. Malformed requests
// are rejected. Package httpapi converts the responses.
func TestStatements(t *testing.T) {
	c := newClient(t)
	for request, want := range map[string]string{
		`{"statements":[{"q":"SELECT ?, ?, ?, ?, ?","params":[9007199254740993,1.5,true,null,"é"]}]}`: `[[{"type":"integer","value":"9007199254740993"},` +
			`{"type":"float","value":1.5},{"type":"integer","value":"1"},{"type":"null"},{"type":"text","value":"é"}]]`,
		`{"statements":[{"q":"SELECT :a","params":{"a":2}}]}`:                                               `[[{"type":"integer","value":"2"}]]`,
		`{"statements":["SELECT","UPDATE t SET at = 1"]}`:                                                   `"affected_row_count":2`,
		`{"statements":["SELECT i.name FROM sqlite_master m JOIN pragma_table_info(m.name) i WHERE i.pk"]}`: `[[{"type":"text","value":"id"}]]`,
		`{"statements":["pragma index_list('t')"]}`:                                                         `"sqlite_autoindex_t_1"`,
		`{"statements":["pragma foreign_key_list('t')"]}`:                                                   `"on_delete"`,
	} {
		p, err := hrana.FormStatements.Read([]byte(request))
		if err != nil {
			t.Fatal(err)
		}
		pipeline, err := json.Marshal(p)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.post(hrana.FormPipeline, string(pipeline)).Body.String(); !strings.Contains(got, want) {
			t.Errorf("%s:\n%s\nwant\n%s", request, got, want)
		}
	}
	for _, wrong := range []string{`{"statements":[1]}`, `{"statements":[{"q":"SELECT ?","params":1}]}`, `[]`} {
		if _, err := hrana.FormStatements.Read([]byte(wrong)); err == nil {
			t.Errorf("%s is a request", wrong)
		}
	}
}

func TestBriefScriptResults(t *testing.T) {
	c := newClient(t)
	got := c.post(hrana.FormPipeline, `{"requests":[{"type":"sequence","want_rows":true,"brief":true,`+
		`"sql":"INSERT INTO t(id) VALUES(7); SELECT NULL AS a; SELECT nosuch; SELECT 2"}]}`).Body.String()
	const want = `"step_results":[{"affected_row_count":1,"last_insert_rowid":"7"},` +
		`{"cols":[{"name":"a","decltype":null}],"rows":[[{"type":"null"}]],"affected_row_count":0,"last_insert_rowid":"7"},null],` +
		`"step_errors":[null,null,{"message":`
	if !strings.Contains(got, want) {
		t.Errorf("got %s\nwant it to contain %s", got, want)
	}
}

// Results on the cursor endpoint have the same format whether the server streams or buffers them. The server
// buffers them if a statement writes or fails to compile.
func TestCursor(t *testing.T) {
	c := newClient(t)
	c.baton = "" // Start a new session, in which last_insert_rowid() is 0.
	const id = `{"type":"step_begin","step":0,"cols":[{"name":"id","decltype":"INTEGER"}]}` + "\n"
	for _, tt := range []struct {
		name, want string
		asTheyCome bool
		statements []string
	}{
		{"queries", id + `{"type":"row","row":[{"type":"integer","value":"1"}]}
{"type":"row","row":[{"type":"integer","value":"2"}]}
{"type":"step_end","affected_row_count":0,"last_insert_rowid":"0"}
{"type":"step_begin","step":1,"cols":[{"name":"2","decltype":null}]}
{"type":"step_end","affected_row_count":0,"last_insert_rowid":"0"}
`, true, []string{"SELECT id FROM t ORDER BY id", "SELECT 2 WHERE 0"}},
		{"a write", id + `{"type":"row","row":[{"type":"integer","value":"7"}]}
{"type":"step_end","affected_row_count":1,"last_insert_rowid":"7"}
`, false, []string{"INSERT INTO t(id) VALUES(7) RETURNING id"}},
		{"what only the stream knows", `{"type":"step_begin","step":0,"cols":[{"name":"x","decltype":null}]}
{"type":"row","row":[{"type":"integer","value":"7"}]}
{"type":"step_end","affected_row_count":0,"last_insert_rowid":"7"}
`, true, []string{"SELECT last_insert_rowid() AS x"}},
		{"an error", `{"type":"step_error","step":0,"error":{"message":"SQLite error: no such table: missing","code":"SQLITE_ERROR"}}
`, false, []string{"SELECT * FROM missing"}},
		{"an error after a row", `{"type":"step_begin","step":0,"cols":[{"name":"x","decltype":null}]}
{"type":"row","row":[{"type":"integer","value":"1"}]}
{"type":"step_error","step":0,"error":{"message":"SQLite error: integer overflow","code":"SQLITE_ERROR"}}
`, true, []string{"SELECT abs(column1) AS x FROM (VALUES(1), (-9223372036854775808))"}},
		{"nothing", "", true, nil},
	} {
		if got, streamed := c.cursor(tt.statements...); got != tt.want || streamed != tt.asTheyCome {
			t.Errorf("%s: %v, %s\nwant %v, %s", tt.name, streamed, got, tt.asTheyCome, tt.want)
		}
	}
}

// TestLargeCursor checks that a cursor may exceed the response size limit if it only reads, even in a
// transaction.
func TestLargeCursor(t *testing.T) {
	testenv.Extended(t, "is slow")
	c := newClient(t)
	const large = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<20) SELECT zeroblob(1000000) FROM n"
	if got, streamed := c.cursor(large); len(got) < maxResponse || strings.Count(got, `"row"`) != 40 || !streamed {
		t.Errorf("%d bytes of %d rows: %v", len(got), strings.Count(got, `"row"`)/2, streamed)
	}
	c.want("", "BEGIN", "DELETE FROM t")
	if got, streamed := c.cursor(large); len(got) < maxResponse || !streamed {
		t.Errorf("%d bytes within a transaction: %v", len(got), streamed)
	}
	c.want("0", "SELECT count(*) FROM t")
	if got, _ := c.cursor("DELETE FROM t", large); len(got) > maxResponse+2<<20 || !strings.Contains(got, hrana.ResponseTooLarge) {
		t.Errorf("%d bytes after a write: …%s", len(got), got[max(0, len(got)-200):])
	}
}
