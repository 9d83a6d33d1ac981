package shell

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/lsnode/lsnode/internal/optional/sql/engine"
	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// testNode serves one database with the real SQL engine.
type testNode struct {
	t      *testing.T
	path   string
	db     *sql.DB
	engine *engine.Server
	client *api.Client
	// intercept, if set, sees each request body first. If it returns true, it has written the response.
	intercept func(w http.ResponseWriter, r *http.Request, body string) bool
}

func startNode(t *testing.T, schema string) *testNode {
	t.Helper()
	n := &testNode{t: t, path: filepath.Join(t.TempDir(), "app.db"), engine: engine.NewServer()}
	var err error
	if n.db, err = sql.Open("sqlite3", n.path); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.db.Close() })
	if _, err := n.db.Exec("PRAGMA journal_mode = WAL;" + schema); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet { // a health check
			return
		}
		body, _ := io.ReadAll(r.Body)
		if n.intercept == nil || !n.intercept(w, r, string(body)) {
			n.serve(w, r, string(body))
		}
	}))
	t.Cleanup(server.Close)
	n.client = &api.Client{Address: server.Listener.Addr().String()}
	return n
}

// cursorBuffer collects a streamed response.
type cursorBuffer struct{ bytes.Buffer }

func (c *cursorBuffer) Stream() io.Writer { return c }

// serve runs the SQL in an HTTP request and writes the response.
func (n *testNode) serve(w http.ResponseWriter, r *http.Request, body string) {
	form := hrana.FormPipeline
	if strings.HasSuffix(r.URL.Path, "/cursor") {
		form = hrana.FormCursor
	}
	p, err := form.Read([]byte(body))
	if err != nil {
		n.t.Error(err)
		return
	}
	task := worker.Task{Node: "n1", Path: n.path, Primary: true, Write: true, Limits: worker.Limits{Time: time.Minute, Idle: time.Minute}}
	task.Form = form
	var streamed cursorBuffer
	out, err := n.engine.Execute(r.Context(), task, p, &streamed)
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	defer out.Release()
	response := streamed.Bytes()
	if !out.Streamed {
		response, err = form.Write(out.Answer, out.Entries)
	}
	if err != nil {
		n.t.Error(err)
	}
	was, is := hrana.IndexText(1)
	io.WriteString(w, strings.ReplaceAll(string(response), string(was), string(is)))
}

func (n *testNode) session(cfg Config, out io.Writer) *Session {
	cfg.Client, cfg.Database, cfg.Out, cfg.Messages = n.client, "app", out, io.Discard
	return New(cfg)
}

// run runs a script and returns its output.
func (n *testNode) run(cfg Config, script string) (string, error) {
	var out strings.Builder
	err := n.session(cfg, &out).RunScript(n.t.Context(), strings.NewReader(script))
	return out.String(), err
}

// check fails the test unless query returns want.
func (n *testNode) check(query, want string) {
	n.t.Helper()
	var got sql.NullString
	if err := n.db.QueryRow(query).Scan(&got); err != nil || got.String != want {
		n.t.Errorf("%s: got %.200q, %v; want %.200q", query, got.String, err, want)
	}
}

func TestChangedRowsOmitAScriptsOwnRecords(t *testing.T) {
	n := startNode(t, "CREATE TABLE t(v)")
	script := "BEGIN; CREATE TEMP TABLE lsnode_changes(n); INSERT INTO t VALUES(1), (2);\n  " +
		sqlscript.InsertRecord + "VALUES(changes()); COMMIT"
	var messages strings.Builder
	s := New(Config{Client: n.client, Database: "app", Out: io.Discard, Messages: &messages})
	testenv.Must(t, s.RunScript(t.Context(), strings.NewReader(script)))
	if got, want := messages.String(), "2 rows changed\n"; got != want {
		t.Errorf("messages = %q, want %q", got, want)
	}
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got error %v\nwant it to contain %q", err, part)
		}
	}
}

// inserts returns one INSERT per line for the values from first through last.
func inserts(first, last int) string {
	var script strings.Builder
	for v := first; v <= last; v++ {
		fmt.Fprintf(&script, "INSERT INTO t VALUES(%d);\n", v)
	}
	return script.String()
}

// A script's error names the line and the statement. Its summary of what was committed matches the rows in
// the database.
func TestErrorsAccountForCommits(t *testing.T) {
	testenv.Extended(t, "is slow")
	for name, tt := range map[string]struct {
		script, rows string
		want         []string
	}{
		"autocommit": {inserts(1, 3) + "\n-- again\n" + inserts(2, 4), "3",
			[]string{"line 6: ", "UNIQUE", "statement 4: INSERT INTO t VALUES(2);", "through statement 3 (line 3) was committed"}},
		"transaction of several batches": {"PRAGMA foreign_keys=OFF;\nBEGIN;\n" + inserts(1, 2500) + inserts(1, 1) + "COMMIT;", "0",
			[]string{"line 2503: ", "Nothing was committed", "began on line 2 was rolled back"}},
		"second transaction": {"BEGIN;\n" + inserts(1, 2) + "END;\nBEGIN;\n" + inserts(3, 3) + "SELECT nosuch;\nCOMMIT;", "2",
			[]string{"line 7: ", "through statement 4 (line 4) was committed", "began on line 5"}},
		"savepoints": {"SAVEPOINT a;\n" + inserts(1, 1) + "RELEASE a;\nSAVEPOINT a;SAVEPOINT b;\n" + inserts(2, 2) + "RELEASE b;\nbad;", "1",
			[]string{"line 7: ", "through statement 3 (line 3)", "began on line 4"}},
		"own rollback":       {"BEGIN;" + inserts(1, 1) + "ROLLBACK;\nbad;", "0", []string{"No earlier statement committed"}},
		"automatic rollback": {"BEGIN;" + inserts(1, 1) + "INSERT OR ROLLBACK INTO t VALUES(1);" + inserts(2, 2), "0", []string{"line 2: ", "Nothing was committed"}},
		"no COMMIT":          {inserts(1, 1) + "BEGIN;\n" + inserts(2, 2), "1", []string{"ended inside a transaction", "through statement 1", "line 2 was rolled back"}},
		"dot command":        {inserts(1, 1) + ".mode csv\n" + inserts(2, 2), "1", []string{"line 2: ", ".mode is not supported", "through statement 1"}},
		"not UTF-8":          {"BEGIN;" + inserts(1, 1) + "INSERT INTO t\nVALUES('caf\xe9');COMMIT;", "0", []string{"0xE9 on line 3", "Nothing was committed"}},
		"unclosed quote":     {inserts(1, 1) + "SELECT '" + strings.Repeat("x", MaxStatement), "1", []string{"line 2: ", "longer than 16 MiB"}},
		"CR line endings":    {"-- load\rINSERT INTO t VALUES(1);\r", "0", []string{"CR line endings"}},
		"database file":      {"SQLite format 3\x00", "0", []string{"database file"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, "CREATE TABLE t(v UNIQUE)")
			_, err := n.run(Config{}, tt.script)
			wantError(t, err, tt.want...)
			n.check("SELECT count(*) FROM t", tt.rows)
		})
	}
}

// When a request fails, the error tells the user which statements were committed. If the shell cannot know, for
// example because the response to COMMIT was lost, the error says that the outcome is unknown.
func TestFailedRequests(t *testing.T) {
	dump := "BEGIN;\n" + inserts(1, 2500) + "COMMIT;"
	for name, tt := range map[string]struct {
		script, failAt string
		// status is the HTTP status with which the request is rejected. If it is 0, the request runs but its
		// response is lost.
		status     int
		rows, want string
	}{
		"lost commit":     {dump, "COMMIT", 0, "2500", "outcome of statements 1 to 2502 (lines 1 to 2502) is unknown"},
		"lost middle":     {dump, "(1500)", 0, "0", "Nothing was committed"},
		"rejected commit": {dump, "COMMIT", 503, "0", "Nothing was committed"},
		"server error":    {inserts(1, 2), "(1)", 500, "0", "outcome of statements 1 to 2 (lines 1 to 2) is unknown"},
		"lost query":      {inserts(1, 1) + "SELECT 7;", "SELECT 7", 0, "1", "(line 1) was committed. The rest"},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, "CREATE TABLE t(v)")
			n.intercept = func(w http.ResponseWriter, r *http.Request, body string) bool {
				if !strings.Contains(body, tt.failAt) {
					return false
				}
				if tt.status == 0 {
					n.serve(httptest.NewRecorder(), r, body)
					panic(http.ErrAbortHandler)
				}
				http.Error(w, `{"error":"injected"}`, tt.status)
				return true
			}
			_, err := n.run(Config{}, tt.script)
			wantError(t, err, tt.want)
			n.check("SELECT count(*) FROM t", tt.rows)
		})
	}
}

// Statements that only change rows travel as one script, and fail at the same statement as in a batch.
func TestChangesAreSentAsAScript(t *testing.T) {
	for name, tt := range map[string]struct {
		last, want string
		script     bool
	}{
		"constraint":    {"INSERT INTO t VALUES(1);", "UNIQUE", true},
		"syntax":        {"INSERT INTO t VALUES(;", "syntax error", true},
		"parameter":     {"INSERT INTO t VALUES(?);", "has no argument", true},
		"zero byte":     {"INSERT INTO t VALUES('\x00');", "zero byte", false},
		"schema change": {"DROP TABLE nosuch;", "no such table", false},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, "CREATE TABLE t(v UNIQUE)")
			var script atomic.Bool
			n.intercept = func(_ http.ResponseWriter, _ *http.Request, body string) bool {
				script.CompareAndSwap(false, strings.Contains(body, `"type":"sequence"`))
				return false
			}
			out, err := n.run(Config{Format: CSV}, inserts(1, 1)+"UPDATE t SET v = v RETURNING v; -- ;\n"+tt.last+inserts(2, 2))
			wantError(t, err, "line 3: ", tt.want, "through statement 2 (line 2) was committed")
			n.check("SELECT count(*) FROM t", "1")
			if out != "v\n1\n" || script.Load() != tt.script {
				t.Errorf("printed %q; sent a script: %t, want %t", out, script.Load(), tt.script)
			}
		})
	}
}

// A value that the shell cannot read is an error, and is not printed as something else.
func TestMalformedValuesFail(t *testing.T) {
	n := startNode(t, "")
	for _, value := range []string{
		`null`, `{}`, `{"type":"text"}`, `{"type":"text","value":1}`, `{"type":"integer","value":"9223372036854775808"}`,
		`{"type":"float","value":"1"}`, `{"type":"blob","base64":"*"}`, `{"type":"vector","value":""}`,
	} {
		n.intercept = func(w http.ResponseWriter, _ *http.Request, _ string) bool {
			io.WriteString(w, `{}{"type":"step_begin","step":0,"cols":[{"name":"a"}]}{"type":"row","row":[`+value+`]}{"type":"step_end"}`)
			return true
		}
		if out, err := n.run(Config{}, "SELECT 1"); err == nil || !strings.Contains(err.Error(), "read response") || out != "" {
			t.Errorf("%s: got %q, %v", value, out, err)
		}
	}
}

// The rows of later pages reuse the memory of earlier ones.
func TestPagesKeepTheirValues(t *testing.T) {
	n := startNode(t, "")
	const rows = 2*maxPageRows + 1
	query := fmt.Sprintf(`WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d)
		SELECT 'é' || i AS a, CAST(-i AS BLOB) AS b FROM n;`, rows)
	want := []byte("a,b\n")
	for i := 1; i <= rows; i++ {
		want = fmt.Appendf(want, "é%d,%d\n", i, -i)
	}
	for transport, script := range map[string]string{"streamed": query, "buffered": "BEGIN; CREATE TABLE t(v);" + query + "ROLLBACK"} {
		if got, err := n.run(Config{Format: CSV}, script); err != nil || got != string(want) {
			t.Errorf("%s: got %.100q, %v", transport, got, err)
		}
	}
}

func TestTableTruncatesByCharacters(t *testing.T) {
	for _, c := range []string{"x", "😀"} {
		full := strings.Repeat(c, maxCell)
		for text, want := range map[string]string{full: full, full + c: full + "…", strings.Repeat(full, 5): full + "…"} {
			if got := appendCell(nil, textValue(text)); string(got) != want {
				t.Errorf("%d bytes: got %s, want %s", len(text), got, want)
			}
		}
	}
}

// readerFunc and writerFunc adapt functions to the io interfaces.
type (
	readerFunc func([]byte) (int, error)
	writerFunc func([]byte) (int, error)
)

func (f readerFunc) Read(p []byte) (int, error)  { return f(p) }
func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// A large script is streamed to the node. The session never reads more than two batches' worth of bytes beyond
// what the node has received.
func TestScriptIsStreamed(t *testing.T) {
	n := startNode(t, "CREATE TABLE t(v)")
	var sent atomic.Int64
	n.intercept = func(_ http.ResponseWriter, _ *http.Request, body string) bool {
		sent.Add(int64(len(body)))
		return false
	}
	script := strings.NewReader("BEGIN;" + strings.Repeat("INSERT INTO t VALUES('"+strings.Repeat("x", 10000)+"');", 600) + "COMMIT;")
	err := n.session(Config{}, io.Discard).RunScript(t.Context(), readerFunc(func(p []byte) (int, error) {
		if ahead := script.Size() - int64(script.Len()) - sent.Load(); ahead > 2*maxBatchBytes {
			return 0, fmt.Errorf("read %d bytes ahead", ahead)
		}
		return script.Read(p)
	}))
	if err != nil {
		t.Fatal(err)
	}
	n.check("SELECT count(*) FROM t", "600")
}

// Rows are printed before the response ends. If the response is cut short, the script fails, and the output
// is still valid JSON with the result marked incomplete.
func TestRowsAreStreamed(t *testing.T) {
	n := startNode(t, "")
	ctx, printed := context.WithTimeout(t.Context(), time.Minute)
	defer printed()
	n.intercept = func(w http.ResponseWriter, _ *http.Request, _ string) bool {
		io.WriteString(w, `{}{"type":"step_begin","step":0,"cols":[{"name":"a"}]}`+strings.Repeat(`{"type":"row","row":[{"type":"null"}]}`, maxPageRows+1))
		w.(http.Flusher).Flush()
		if <-ctx.Done(); ctx.Err() != context.Canceled {
			t.Error("no rows were printed before the response ended")
		}
		return true
	}
	var out strings.Builder
	err := n.session(Config{Format: JSON}, writerFunc(func(p []byte) (int, error) {
		printed()
		return out.Write(p)
	})).RunScript(t.Context(), strings.NewReader("SELECT a FROM t"))
	wantError(t, err, "unexpected EOF")
	var results []struct{ Incomplete bool }
	if err := json.Unmarshal([]byte(out.String()), &results); err != nil || len(results) != 1 || !results[0].Incomplete {
		t.Errorf("got %+v, %v", results, err)
	}
}

func TestUTF16(t *testing.T) {
	encode := func(order binary.AppendByteOrder, text string) (script []byte) {
		for _, unit := range utf16.Encode([]rune(text)) {
			script = order.AppendUint16(script, unit)
		}
		return script
	}
	for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
		n := startNode(t, "CREATE TABLE t(v)")
		const insert = "INSERT INTO t VALUES('é😀\ufffd');\r\n"
		if _, err := n.run(Config{}, string(encode(order, "\ufeff"+insert))); err != nil {
			t.Error(err)
		}
		_, err := n.run(Config{}, string(encode(order, insert)))
		wantError(t, err, "UTF-16 without a byte order mark")
		// Append malformed UTF-16 (an odd byte or an unpaired surrogate) to a valid DELETE statement. The
		// DELETE must not run.
		cut := encode(order, "\ufeffDELETE FROM t ")
		for _, damaged := range []string{string(cut) + "W", string(order.AppendUint16(cut, 0xd800)) + string(encode(order, ";"))} {
			_, err := n.run(Config{}, damaged)
			wantError(t, err, "not valid UTF-16")
		}
		n.check("SELECT group_concat(v) FROM t", "é😀\ufffd")
	}
}

func TestScriptMayHaveRawBytesInAComment(t *testing.T) {
	n := startNode(t, "CREATE TABLE t(v)")
	if _, err := n.run(Config{}, "\ufeff-- caf\xe9\nINSERT INTO t VALUES(CAST(x'e9' AS TEXT));"); err != nil {
		t.Error(err)
	}
	n.check("SELECT hex(v) FROM t", "E9")
}

func TestTableKeepsSpacesAndJoiners(t *testing.T) {
	const text = "山田\u3000太郎 👩\u200d💻"
	if got, want := printable(text+"\x1b\n"), text+"??"; got != want {
		t.Errorf("printable() = %q, want %q", got, want)
	}
	if got, want := printableLines(text+"\u202e\t\r\n"), text+"?\t\n"; got != want {
		t.Errorf("printableLines() = %q, want %q", got, want)
	}
}

func TestFormats(t *testing.T) {
	n := startNode(t, "CREATE TABLE t(v)")
	const script = `INSERT INTO t VALUES(1); SELECT 9007199254740993 AS id, 'ok' || char(27) AS "=a", NULL AS x
		UNION ALL VALUES(-2e7, 'a,"b', x'01ff'), (9e999, ' =1+1', '');`
	for format, want := range map[Format]string{
		Table:       "id                =a     x\n9007199254740993  ok?    NULL\n-20000000.0       a,\"b   x'01ff'\nInf                =1+1\n",
		CSV:         "id,=a,x\n9007199254740993,ok\x1b,\n-20000000.0,\"a,\"\"b\",\x01\xff\nInf,\" =1+1\",\"\"\n",
		Spreadsheet: "\ufeff\"id\",\"'=a\",\"x\"\n9007199254740993,\"ok\x1b\",\n-20000000.0,\"a,\"\"b\",\"x'01ff'\"\nInf,\"' =1+1\",\"\"\n",
	} {
		if got, err := n.run(Config{Format: format}, script); err != nil || got != want {
			t.Errorf("format %d: got %q, %v\nwant %q", format, got, err, want)
		}
	}
	want, err := json.MarshalIndent(json.RawMessage(`[{"columns":[],"rows":[],"changed":1,"last_insert_rowid":4},
		{"columns":["id","=a","x"],"rows":[[9007199254740993,"ok\u001b",null],[-20000000,"a,\"b",{"base64":"Af8="}],[9e999," =1+1",""]],
		"changed":0,"last_insert_rowid":0}]`), "", "  ")
	if got, runErr := n.run(Config{Format: JSON}, script+"bad"); err != nil || runErr == nil || got != string(want)+"\n" {
		t.Errorf("JSON: got %s, %v\nwant %s, %v", got, runErr, want, err)
	}
}

func TestForeignKeysFlag(t *testing.T) {
	for choice, want := range map[string]string{"": "0", "on": "0", "off": "1"} {
		n := startNode(t, "CREATE TABLE p(id PRIMARY KEY); CREATE TABLE c(id REFERENCES p ON DELETE CASCADE); INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)")
		if _, err := n.run(Config{ForeignKeys: choice}, "SELECT 1; DELETE FROM p"); err != nil {
			t.Fatal(err)
		}
		n.check("SELECT count(*) FROM c", want)
	}
}

func TestSchemaMatchesSQLite(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	n := startNode(t, `CREATE TABLE yak(
	id INTEGER PRIMARY KEY AUTOINCREMENT, -- key
	"order" TEXT UNIQUE); CREATE TABLE "it's"(a); CREATE INDEX by_order ON yak("order");
		CREATE VIEW v AS SELECT id, "order", 1 + 1 FROM yak; CREATE TRIGGER tr AFTER INSERT ON yak BEGIN SELECT 1; END;`)
	for _, command := range []string{".schema", ".schema YAK", ".schema y%", ".schema y*", `.schema "it's"`, ".schema nosuch"} {
		want, err := exec.CommandContext(t.Context(), "sqlite3", "-init", os.DevNull, n.path, command).Output()
		if got, runErr := n.run(Config{}, command); err != nil || runErr != nil || got != string(want) {
			t.Errorf("%s: got\n%s%v\nwant\n%s%v", command, got, runErr, want, err)
		}
	}
}

func TestWarnsAboutFrozenNode(t *testing.T) {
	testenv.Extended(t, "waits for a health check to time out")
	t.Parallel()
	frozen := httptest.NewUnstartedServer(nil)
	defer frozen.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var message string
	s := New(Config{Client: &api.Client{Address: frozen.Listener.Addr().String()}, Database: "app", Out: io.Discard,
		Messages: writerFunc(func(p []byte) (int, error) { message = string(p); cancel(); return len(p), nil })})
	if err := s.RunScript(ctx, strings.NewReader("SELECT 1")); err == nil || !strings.Contains(message, "not responding") {
		t.Errorf("%q, %v", message, err)
	}
}
