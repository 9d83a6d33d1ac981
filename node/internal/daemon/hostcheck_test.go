package daemon

import (
	"net/http"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestMetricsRespondToAnyHostNameUnlessThereAreTenants(t *testing.T) {
	t.Parallel()
	for tenants, want := range map[string]int{"": http.StatusOK, t.TempDir(): http.StatusUnauthorized} {
		dir := t.TempDir()
		cfg := Config{Name: "n1", DataDir: filepath.Join(dir, "data"), DBDir: tenants, Embedded: true,
			Databases: []Database{{Name: "app", Path: filepath.Join(dir, "app.db")}}}
		r := start(t, cfg)
		client, err := api.LocalClient(cfg.DataDir)
		testenv.Must(t, err)
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+client.Address+"/metrics", nil)
		testenv.Must(t, err)
		request.Host = "elsewhere.example"
		response, err := r.http.Do(request)
		testenv.Must(t, err)
		response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("with --db-dir %q, the status is %d, want %d", tenants, response.StatusCode, want)
		}
		r.stop()
	}
}
