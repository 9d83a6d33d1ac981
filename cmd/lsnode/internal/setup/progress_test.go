//go:build linux && cgo

package setup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestAwaitFollowsDownloadsAndHurriesScans(t *testing.T) {
	var done, syncs atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/scanned/sync") {
			syncs.Add(1)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"role": "candidate", "databases": [{"name": "copied", "state": "seeding", "progress": {"done": %d}},
			{"name": "scanned", "state": "fenced"}]}`, done.Load())
	}))
	defer server.Close()
	client, progress := &api.Client{Address: server.Listener.Addr().String()}, readProgress{}
	for _, step := range []struct {
		done            int64
		hurry, advanced bool
	}{{done: 5, advanced: true}, {done: 5}, {done: 1}, {done: 4, hurry: true}, {done: 6, advanced: true}} {
		done.Store(step.done)
		if advanced, n := progress.poll(t.Context(), client, step.hurry), syncs.Swap(0); advanced != step.advanced || (n > 0) != step.hurry {
			t.Errorf("%+v: advanced is %v, after %d syncs", step, advanced, n)
		}
	}
}
