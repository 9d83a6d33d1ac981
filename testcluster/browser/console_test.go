package browser

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/web"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// sqlBackend is a fake node with one database, whose table contains text that looks like HTML.
type sqlBackend struct {
	fakeNode
	written []string // statements that the page sent with write permission
}

func (r *sqlBackend) Overview(ctx context.Context) api.Overview {
	o := r.fakeNode.Overview(ctx)
	o.Status.Databases = []api.Database{{Name: "app", State: api.StatePrimary}}
	return o
}

func (r *sqlBackend) Do(_ context.Context, q httpapi.SQLRequest) (httpapi.SQLAnswer, error) {
	var p hrana.Pipeline
	if err := json.Unmarshal(q.Pipeline, &p); err != nil {
		return httpapi.SQLAnswer{}, err
	}
	sql := *p.Requests[0].Stmt.SQL
	if q.Write {
		r.written = append(r.written, sql)
	}
	result := hrana.Result{Type: "ok", Response: &hrana.Response{Type: "execute"}}
	switch {
	case strings.Contains(sql, "sqlite_schema"):
		result.Response.Result = hrana.StmtResult{Cols: []hrana.Col{{Name: "name"}, {Name: "type"}}, Rows: [][]hrana.Value{{hrana.ValueOf(`no"tes`), hrana.ValueOf("table")}}}
	case sql == `SELECT * FROM "no""tes" LIMIT 100`:
		result.Response.Result = hrana.StmtResult{Cols: []hrana.Col{{Name: "id"}, {Name: "text"}, {Name: "file"}}, Rows: [][]hrana.Value{
			{hrana.ValueOf(int64(1) << 60), hrana.ValueOf("<b>bold</b>"), hrana.ValueOf(make([]byte, 1000))}, {hrana.ValueOf(int64(2)), hrana.ValueOf(nil), hrana.ValueOf(0.5)},
		}}
	default:
		result = hrana.Result{Type: "error", Error: &hrana.Error{Message: "SQLite error: near: " + sql}}
	}
	body, err := json.Marshal(hrana.Answer{Results: []hrana.Result{result}})
	return httpapi.SQLAnswer{Body: body}, err
}

// The page renders tables, rows and query results as plain text, and sends only read-only requests.
func TestPageShowsRows(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	log, err := events.Open(events.Options{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	backend := new(sqlBackend)
	server := httptest.NewServer(httpapi.New(httpapi.Config{
		Backend: backend, SQL: backend, Page: web.Handler(), Tokens: func() []string { return []string{clusterToken} }, Events: log, Logger: slog.New(slog.DiscardHandler),
	}).Handler())
	defer server.CloseClientConnections()
	s := &fixture{t: t, ctx: ctx}
	s.open(strings.TrimPrefix(server.URL, "http://"))
	s.wait("summary", "n1 is primary")
	s.enter("rows-token", "lsn1-another-token-of-nobody")
	s.wait("rows-outcome", "the token grants SQL access to no such database")
	s.enter("rows-token", clusterToken)
	s.wait("rows-outcome", "1 table")
	eval[bool](s, `document.querySelector("#rows-body button").click(); true`)
	s.wait("rows-outcome", "2 rows")
	for _, want := range []string{"1152921504606846976", "<b>bold</b>", "blob, 1,000 bytes", "NULL", "0.5"} {
		s.wait("rows-body", want)
	}
	s.auditViews("rows")
	s.enter("rows-sql", "SELEKT")
	s.wait("rows-outcome", "SQLite error: near: SELEKT")
	if len(backend.written) > 0 {
		t.Errorf("the page may write: %q", backend.written)
	}
}
