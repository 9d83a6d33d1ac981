package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

func TestSQLRequestsShareABudget(t *testing.T) {
	const limit = 4 << 20
	pipeline := func(inTransaction bool, size int) string {
		return fmt.Sprintf(`{"baton": %q,"requests":[]}`, hrana.NewBaton("", inTransaction, false).String()) + strings.Repeat(" ", size)
	}
	for name, c := range map[string]struct {
		used       int64
		path, body string
		want       int
	}{
		"large":               {0, "v3/pipeline", pipeline(false, 2<<20), http.StatusOK},
		"small, full budget":  {limit, "v3/pipeline", pipeline(false, 10_000), http.StatusOK},
		"large, crowded":      {3 << 20, "v3/pipeline", pipeline(false, 500_000), http.StatusServiceUnavailable},
		"transaction":         {3 << 20, "v3/pipeline", pipeline(true, 500_000), http.StatusOK},
		"grows in conversion": {3 << 20, "", `{"statements":[{"q":"","params":[` + strings.Repeat("1,", 20_000) + `1]}]}`, http.StatusServiceUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			n, others := &sqlNode{}, &budget.Claim{Budget: budget.New(limit), Urgent: true}
			others.Raise(c.used)
			s := New(Config{Backend: n, SQL: n, SQLBudget: others.Budget, Tokens: func() []string { return []string{sqlClusterToken} }})
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/db/app/"+c.path, strings.NewReader(c.body))
			r.Header.Set("Authorization", "Bearer "+sqlClusterToken)
			s.Handler().ServeHTTP(w, r)
			if w.Code != c.want {
				t.Errorf("status %d (%s), want %d", w.Code, w.Body, c.want)
			}
			if ran, want := n.lastRequest != nil, c.want == http.StatusOK; ran != want {
				t.Errorf("the request ran = %t, want %t", ran, want)
			}
			if !others.Raise(limit) {
				t.Error("the finished request still holds memory")
			}
		})
	}
}

func TestClientRetriesOnlyLargeRequestsThatWereNotRun(t *testing.T) {
	for name, c := range map[string]struct {
		size    int
		refusal *api.SQLError
		want    string
	}{
		"busy":       {1 << 20, errSQLBusy, "<nil>"},
		"small":      {100, errSQLBusy, errSQLBusy.Message},
		"no primary": {1 << 20, &api.SQLError{Status: http.StatusServiceUnavailable, Code: hrana.NoPrimary, Message: "no primary"}, "no primary"},
		"unknown":    {1 << 20, &api.SQLError{Status: http.StatusInternalServerError, Code: hrana.Busy, Message: "unknown"}, "unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int64
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				if requests.Add(1) <= 2 {
					writeSQLError(w, c.refusal)
					return
				}
				fmt.Fprint(w, "{}")
			}))
			defer server.Close()
			client := &api.Client{Address: server.Listener.Addr().String()}
			if _, err := client.SQL(t.Context(), "app", make([]byte, c.size), "", 0); fmt.Sprint(err) != c.want {
				t.Errorf("SQL() = %v, want %s", err, c.want)
			}
		})
	}
}
