package daemon

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestStatusShowsThatADeployHasBrokenTheLogin(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for a deploy")
	path := filepath.Join(t.TempDir(), "app.db")
	dbtest.CreateTable(t, path)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/login" {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	defer site.Close()
	front := freeAddress(t)
	cfg := Config{Name: "n1", DataDir: t.TempDir(), Databases: []Database{{Name: "app", Path: path}}, Exec: "exec sleep 600",
		ExecDir: t.TempDir(), Proxies: []proxy.Route{{Listen: front, Target: site.Listener.Addr().String()}}}
	next := cfg
	next.ExecDir = t.TempDir()
	cfg.Reread = func() (Config, error) { return next, nil }
	host := start(t, cfg)
	host.waitServed("app")
	n := host.node.Load()
	host.waitFor("the application", func() bool { return n.app.Status().State == api.ApplicationRunning })
	visit := func(page string) {
		t.Helper()
		for range 10 {
			response, err := http.Get("http://" + front + page)
			testenv.Must(t, err)
			response.Body.Close()
		}
	}

	visit("/")
	if end := n.RestartApp(t.Context(), api.RestartApp{Timeout: time.Minute}, func(api.RestartStep) {}); end.Step != api.RestartDone {
		t.Fatalf("the deploy ends with %+v", end)
	}
	visit("/login")
	st := n.overviews.ClusterStatus(t.Context(), time.Second)
	if want := []api.ProxyTraffic{{Node: "n1", Listen: front, Succeeded: 10, ServerErrors: 10}}; !slices.Equal(st.Proxies, want) {
		t.Errorf("proxies = %+v, want %+v", st.Proxies, want)
	}
	namesWayBack := func(f api.Finding) bool {
		return f.Code == health.CodeRisenErrors && strings.HasSuffix(f.Remedy, "lsnode setup --exec-dir "+cfg.ExecDir+" --await")
	}
	if !slices.ContainsFunc(st.Notices, namesWayBack) || len(st.Problems) > 0 {
		t.Errorf("notices = %+v, problems = %+v; want only a notice with the way back", st.Notices, st.Problems)
	}
}
