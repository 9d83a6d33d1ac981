package standby

import (
	"context"
	"io"
	"log/slog"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/livecopy"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/core/metrics"
)

// A standby replicates from the archive without joining the cluster. Its status endpoints must respond even
// before its replica exists. It must reject cluster operations such as sync, switchover and rollback.
func TestAnswers(t *testing.T) {
	f := livecopy.New(livecopy.Config{Path: filepath.Join(t.TempDir(), "app.db"), Destinations: []livecopy.Destination{
		{URL: "memory", Open: func(context.Context) (*restore.Source, error) {
			return restore.NewSource(store.NewMemory(nil), "app"), nil
		}},
	}})
	s := New("v1", "app", f, metrics.NewRequests())
	handler := httpapi.New(httpapi.Config{Backend: s, Metrics: s.Metrics()}).Handler()
	for _, tt := range []struct {
		method, path string
		code         int
		says         string
	}{
		{"GET", "/livez", 200, "ok"},
		{"GET", "/readyz", 503, "being restored"},
		{"GET", "/replica", 503, "seeding"},
		{"GET", "/primary", 503, "no primary is known"},
		{"GET", "/v1/status", 200, `"state":"seeding"`},
		{"GET", "/v1/status", 200, `"state":"unknown"`}, // the archive has not been polled
		{"GET", "/v1/status", 200, `"lag_unknown":true`},
		{"GET", "/v1/overview", 200, `"state":"seeding"`},
		{"GET", "/v1/history", 200, `"failovers":[]`},
		{"GET", "/v1/events", 404, "no such path"},
		{"GET", "/metrics", 200, "lsnode_copy_current_timestamp_seconds"},
		{"GET", "/v1/databases/app/wait?bookmark=" + s.Status(t.Context()).Databases[0].Bookmark, 409, "send the request to a cluster node"},
		{"POST", "/v1/databases/app/sync", 421, "follows an archive"},
		{"POST", "/v1/switchover", 401, "Authorization"},
		{"POST", "/v1/databases/app/rollback", 401, "Authorization"},
		{"POST", "/v1/databases/app/sync?archived=true", 421, "follows an archive"},
		{"POST", "/v1/databases/app/snapshot?new_disk=true", 401, "Authorization"},
		{"POST", "/v1/databases/app/test-archive", 401, "Authorization"},
		{"POST", "/v1/databases/app/delete", 401, "Authorization"},
		{"POST", "/v1/databases/app/backfill", 401, "Authorization"},
		{"POST", "/v1/once", 401, "Authorization"},
		{"POST", "/v1/once/end", 401, "Authorization"},
		{"POST", "/v1/restart-app", 401, "Authorization"},
	} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(tt.method, tt.path, nil))
		if w.Code != tt.code || !strings.Contains(w.Body.String(), tt.says) {
			t.Errorf("%s %s: %d %s; want %d, %q", tt.method, tt.path, w.Code, w.Body, tt.code, tt.says)
		}
	}
}

// Run returns an error if no replica exists yet and the archive denies access.
func TestRunEnds(t *testing.T) {
	f := livecopy.New(livecopy.Config{Path: filepath.Join(t.TempDir(), "app.db"), Destinations: []livecopy.Destination{
		{URL: "memory", Open: func(context.Context) (*restore.Source, error) {
			return nil, store.ErrDenied
		}},
	}})
	ended := make(chan error, 1)
	go func() {
		ended <- New("v1", "app", f, metrics.NewRequests()).Run(t.Context(), "127.0.0.1:0", slog.New(slog.NewTextHandler(io.Discard, nil)))
	}()
	select {
	case err := <-ended:
		if err == nil || !strings.Contains(err.Error(), store.ErrDenied.Error()) {
			t.Errorf("%v", err)
		}
	case <-time.After(30 * time.Second):
		t.Error("it goes on")
	}
}
