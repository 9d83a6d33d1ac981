package httpapi

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/lsnode/lsnode/node/api/hrana"
)

// cannedSQL is a fake node with the database "app". It streams a fixed response to every SQL request.
type cannedSQL struct {
	sqlNode
	response string
	url      string
	mu       sync.Mutex // orders Do before the end of send, even if the server aborts the response
}

func (n *cannedSQL) Do(_ context.Context, q SQLRequest) (SQLAnswer, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastRequest = &q
	return SQLAnswer{Rows: io.NopCloser(iotest.DataErrReader(strings.NewReader(n.response)))}, nil
}

func startCanned(t *testing.T, origins ...string) *cannedSQL {
	n := &cannedSQL{sqlNode: sqlNode{names: []string{"app"}}}
	server := httptest.NewServer(New(Config{Backend: n, SQL: n, Tokens: clusterTokens(sqlClusterToken), CORSOrigins: origins}).Handler())
	t.Cleanup(server.Close)
	n.url = server.URL
	return n
}

// cannedReply is an HTTP response as the test client received it. Its status is 0 if the connection failed or
// the server aborted the response.
type cannedReply struct {
	status int
	header http.Header
	body   string
}

// send sends an HTTP request and does not follow redirects. The header argument lists alternating names and
// values. The request carries the cluster token, unless that list sets Authorization.
func (n *cannedSQL) send(t *testing.T, method, path, body string, header ...string) cannedReply {
	t.Helper()
	n.lastRequest = nil
	r, err := http.NewRequest(method, n.url+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+sqlClusterToken)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultTransport.RoundTrip(r)
	n.mu.Lock()
	defer n.mu.Unlock()
	if err != nil {
		return cannedReply{}
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		resp.StatusCode = 0
	}
	return cannedReply{resp.StatusCode, resp.Header, strings.TrimSpace(string(text))}
}

const (
	cannedRows = `{"cols":[{"name":"v"}],"rows":[[{"type":"integer","value":"9007199254740993"}],[{"type":"null"}],` +
		`[{"type":"blob","base64":"AQ"}],[{"type":"float","value":1e999}]],"affected_row_count":2,"last_insert_rowid":null}`
	cannedPlain = `{"results":{"columns":["v"],"rows":[[9007199254740993],[null],[{"base64":"AQ"}],[1e999]],"rows_written":2}}`
	cannedClose = `{"type":"ok","response":{"type":"close"}}`
)

func pipelineResponse(results ...string) string {
	return `{"baton":null,"base_url":null,"results":[` + strings.Join(results, ",") + `]}`
}

func okResult(result string) string { return `{"type":"ok","response":{"result":` + result + `}}` }

func errorResult(code string) string {
	return `{"type":"error","error":{"message":"m","code":"` + code + `"}}`
}

func TestStatelessProtocols(t *testing.T) {
	n := startCanned(t)
	autocommit := func(is string) string { return `{"type":"ok","response":{"is_autocommit":` + is + `}}` }
	batch := `{"step_results":[` + cannedRows + `,null,null],"step_errors":[null,{"message":"m","code":"C"},null]}`
	execute, three := `{"stmt":{"sql":"a"}}`, `{"statements":["a","b","c"]}`
	unknown := errorResult(hrana.OutcomeUnknown)
	for _, tt := range []struct {
		name, path, request, response string
		status                        int
		want                          string
	}{
		{"execute", "/v1/execute", execute, pipelineResponse(okResult(cannedRows), cannedClose), 200, `{"result":` + cannedRows + `}`},
		{"batch", "/db/app/v1/batch", `{"batch":{"steps":[]}}`, pipelineResponse(okResult(batch), cannedClose), 200, `{"result":` + batch + `}`},
		{"SQL error", "/v1/execute", execute, pipelineResponse(errorResult("SQLITE_ERROR"), cannedClose), 400,
			`{"code":"SQLITE_ERROR","error":"m","message":"m"}`},
		{"unknown outcome", "/v1/execute", execute, pipelineResponse(unknown, unknown), 500,
			`{"code":"OUTCOME_UNKNOWN","error":"m","message":"m"}`},
		{"truncated", "/v1/execute", execute, `{"results":[` + okResult(cannedRows), 0, ""},
		{"statements stop", "/db/app", three, pipelineResponse(okResult(batch), autocommit("false"), cannedClose), 200,
			`[` + cannedPlain + `,{"code":"C","error":"m"},null]`},
		{"statements unknown", "/db/app/", `{"statements":["a","b"]}`, pipelineResponse(unknown, unknown, unknown), 200,
			`[{"code":"OUTCOME_UNKNOWN","error":"m"},{"code":"OUTCOME_UNKNOWN","error":"m"}]`},
		{"statements without COMMIT", "/db/app", `{"statements":["a"]}`,
			pipelineResponse(okResult(`{"step_results":[`+cannedRows+`],"step_errors":[null]}`), autocommit("false"), cannedClose), 200,
			`[` + cannedPlain + `,{"code":"BAD_REQUEST","error":"the request left a transaction open, which was rolled back; ` +
				`send COMMIT in the same request"}]`},
	} {
		n.response = tt.response
		if got := n.send(t, "POST", tt.path, tt.request); got.status != tt.status || got.body != tt.want {
			t.Errorf("%s: %d %s\nwant %d %s", tt.name, got.status, got.body, tt.status, tt.want)
		}
	}

	n.send(t, "POST", "/db/app", three)
	var p hrana.Pipeline
	if err := json.Unmarshal(n.lastRequest.Pipeline, &p); err != nil {
		t.Fatal(err)
	}
	if c := p.Requests[0].Batch.Steps[2].Condition; c == nil || c.Type != "ok" || c.Step != 1 || p.Requests[len(p.Requests)-1].Type != "close" {
		t.Errorf("the statements continue after an error: %s", n.lastRequest.Pipeline)
	}
	for _, path := range []string{"/v1/execute", "/v1/batch", "/db/app"} {
		if got := n.send(t, "POST", path, `{}`); got.status != 400 || n.lastRequest != nil {
			t.Errorf("%s with an empty object: %+v", path, got)
		}
	}
}

func TestInvalidTextIsRejected(t *testing.T) {
	n := startCanned(t)
	n.response = pipelineResponse(errorResult("RAN"))
	for text, valid := range map[string]bool{
		"café 😀 \uFFFD": true, `\ud83d\ude00\u00e9\ufffd`: true, `\\ud83d`: true, `\"\\`: true,
		"caf\xe9": false, "\xed\xa0\x80": false, `\ud83d`: false, `\uDE00`: false, `\ud83d\u0041`: false, `\ude00\ud83d`: false, `\\\ud83d`: false,
	} {
		body := `{"requests":[],"stmt":{"sql":"` + text + `"},"batch":{},"statements":[]}`
		for _, path := range []string{"/v1/execute", "/v1/batch", "/v2/pipeline", "/v3/cursor", "/db/app"} {
			if got := n.send(t, "POST", path, body); (n.lastRequest != nil) != valid || !valid && got.status != 400 {
				t.Errorf("%s with %q: %+v", path, text, got)
			}
		}
	}
	for _, truncated := range []string{`\`, `\u`, `\ud83d\`, `\ud83d\ude0`} {
		_ = checkText([]byte(truncated)) // must not panic
	}
}

func TestBaseURLs(t *testing.T) {
	n := startCanned(t)
	for _, path := range []string{"/db/app/v2/pipeline", "/db/app//v3/pipeline", "/db/app//v3/cursor"} {
		if got := n.send(t, "POST", path, `{}`); got.status != 200 || n.lastRequest.Database != "app" {
			t.Errorf("%s: %+v", path, got)
		}
	}
	for _, path := range []string{"/db/v2/pipeline", "/db/v1/execute"} {
		if got := n.send(t, "POST", path, `{}`); got.status != 404 || !strings.Contains(got.body, "slash") || n.lastRequest != nil {
			t.Errorf("%s: %+v", path, got)
		}
	}
	for _, path := range []string{"/health", "/version", "/v1", "/db/app/health", "/db/app//version"} {
		if got := n.send(t, "GET", path, "", "Authorization", ""); got.status != 200 {
			t.Errorf("%s: %+v", path, got)
		}
	}
}

// Without a valid token, no SQL route reaches the database. Each returns an error or an empty body. The
// exception is the public version endpoint, which returns the constant text "SQLite".
func TestSQLRoutesNeedToken(t *testing.T) {
	n := startCanned(t, "*")
	for _, e := range New(Config{SQL: n}).sqlRoutes() {
		for _, token := range []string{"", "Bearer no-such-token-anywhere"} {
			got := n.send(t, e.methods[0], e.target(), `{}`, "Authorization", token, "Origin", "https://a.example")
			if n.lastRequest != nil || got.status < 400 && got.body != "" && got.body != "SQLite" {
				t.Errorf("%s with %q: %+v", e.path, token, got)
			}
		}
	}
}

func TestDumpIsCompleteOrAborted(t *testing.T) {
	n := startCanned(t)
	rows := strings.Repeat("INSERT INTO t VALUES(1);\n", 4000)
	for response, status := range map[string]int{
		dumpStart + rows + "COMMIT;\n":                200,
		dumpStart + rows:                              0,
		dumpStart + "ROLLBACK; -- because: COMMIT;\n": 0,
		// The client must get an error instead of anything that is not a dump.
		pipelineResponse(): 503,
	} {
		n.response = response
		got := n.send(t, "GET", "/db/app/dump", "")
		if got.status != status || status != 503 && got.body != strings.TrimSpace(response) {
			t.Errorf("%.60q: status %d with %d bytes, want %d", response, got.status, len(got.body), status)
		}
		if n.lastRequest.Write || n.lastRequest.Form != hrana.FormDump {
			t.Errorf("request %+v", n.lastRequest)
		}
	}
}

func TestCORS(t *testing.T) {
	const listed, allow = "https://app.example", "Access-Control-Allow-Origin"
	n := startCanned(t, listed)
	preflight := func(n *cannedSQL, path, origin string) cannedReply {
		return n.send(t, "OPTIONS", path, "", "Authorization", "", "Origin", origin,
			"Access-Control-Request-Method", "POST", "Access-Control-Request-Headers", "authorization")
	}
	got := preflight(n, "/db/app/v2/pipeline", listed)
	if got.status != 204 || got.header.Get(allow) != listed || got.header.Get("Access-Control-Allow-Headers") != "authorization" {
		t.Errorf("preflight: %+v", got)
	}
	for name, got := range map[string]cannedReply{
		"other origin":   preflight(n, "/v2/pipeline", listed+".evil"),
		"admin endpoint": preflight(n, "/v1/switchover", listed),
		"no origins":     preflight(startCanned(t), "/v2/pipeline", listed),
	} {
		if got.status != 405 || got.header.Get(allow) != "" {
			t.Errorf("%s: %+v", name, got)
		}
	}
	// Error responses need the CORS header as well, so that a web page on an allowed origin can read them.
	if got := n.send(t, "POST", "/v2/pipeline", "{}", "Origin", listed, "Authorization", ""); got.status != 401 || got.header.Get(allow) != listed {
		t.Errorf("without a token: %+v", got)
	}
	for origin, valid := range map[string]bool{
		"*": true, listed: true, "http://localhost:3000": true, "tauri://localhost": true,
		"": false, "null": false, "app.example": false, listed + "/": false, listed + ":443": false, "https://*.example": false, "https://App.example": false,
	} {
		if err := CheckOrigin(origin); (err == nil) != valid {
			t.Errorf("%q: %v", origin, err)
		}
	}
}
