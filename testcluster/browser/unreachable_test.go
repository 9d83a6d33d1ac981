package browser

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/web"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestPanelsAreGrayWhileTheNodeIsUnreachable(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	backend := new(scripted)
	backend.overview.Store(healthy())
	node := httpapi.New(httpapi.Config{Backend: backend, Page: web.Handler(), Logger: slog.New(slog.DiscardHandler)}).Handler()
	var down atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			panic(http.ErrAbortHandler)
		}
		node.ServeHTTP(w, r)
	}))
	defer server.Close()
	s := &fixture{t: t, ctx: ctx}
	s.open(strings.TrimPrefix(server.URL, "http://"))
	s.wait("summary", "All 2 nodes are alive.")
	for _, step := range []struct {
		down                  bool
		name, summary, filter string
	}{{true, "unreachable", "does not respond", "grayscale(1)"}, {false, "reachable", "All 2 nodes are alive.", "none"}} {
		down.Store(step.down)
		eval[bool](s, `(refresh(), true)`)
		s.wait("summary", step.summary)
		if got := eval[string](s, `getComputedStyle(document.getElementById("nodes").closest(".card")).filter`); got != step.filter {
			t.Errorf("%s: the panel's filter is %q, want %q", step.name, got, step.filter)
		}
		testenv.Must(t, s.page.Shot(step.name))
	}
}
