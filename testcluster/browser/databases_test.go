package browser

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/web"
	"github.com/lsnode/lsnode/node/api"
)

func TestPageListsDatabasesWithProblemsFirstAndTheRestOnRequest(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	o := healthy()
	o.Status.Databases = nil
	for i := range 200 {
		name := fmt.Sprintf("t%03d", i)
		o.Status.Databases = append(o.Status.Databases, api.Database{Name: name, State: api.StateStreaming, TXID: "2a"})
		o.Status.Archive.Databases = append(o.Status.Archive.Databases, api.ArchiveDatabase{Name: name, TXID: "2a"})
	}
	o.Status.Databases[50].State = api.StateSeeding
	o.Status.Databases[120].Quarantined = 2
	o.Status.Archive.Databases[199].Error = "access denied"
	backend := new(scripted)
	backend.overview.Store(o)
	server := httptest.NewServer(httpapi.New(httpapi.Config{Backend: backend, Page: web.Handler(), Logger: slog.New(slog.DiscardHandler)}).Handler())
	defer server.Close()
	s := &fixture{t: t, ctx: ctx}
	s.open(strings.TrimPrefix(server.URL, "http://"))
	s.wait("databases", "unknown, not listed yet")
	s.wait("troubled-databases", "2 with a problem")
	s.auditViews("tenants")
	for _, rows := range []int{10, 200, 10} {
		names := eval[[]string](s, `(show(), [...document.querySelectorAll("#databases th")].map((e) => e.textContent))`)
		if len(names) != rows {
			t.Fatalf("the page lists %d databases, want %d", len(names), rows)
		}
		if want := []string{"t120", "t199", "t050", "t000"}; !slices.Equal(names[:4], want) {
			t.Errorf("the list starts with %v, want %v", names[:4], want)
		}
		eval[bool](s, `(document.getElementById("all-databases").click(), true)`)
	}

	// The restore window of an idle database lasts until now, but not while commits wait for their upload.
	const window = `restorable({state: "ok"}, {at: "2020-01-02T03:04:05Z", backlog: %d}, {from: "2020-01-01T00:00:00Z", to: "2020-01-02T03:04:05Z"})`
	for backlog, wantNow := range []bool{true, false} {
		if got := eval[string](s, fmt.Sprintf(window, backlog)); strings.HasSuffix(got, " to now") != wantNow {
			t.Errorf("with a backlog of %d, the restore window is %q", backlog, got)
		}
	}
}
