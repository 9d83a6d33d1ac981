//go:build linux

package frontends

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Each write has its own connection to the application, whose port must be free again afterwards.
func TestWritesExhaustNoPorts(t *testing.T) {
	if !isolate(t) {
		return
	}
	startApplication(t)
	// By default, Linux reuses ports in TIME_WAIT only on the loopback interface.
	for name, value := range map[string]string{"ip_local_port_range": "40000 40199", "tcp_tw_reuse": "0"} {
		testenv.Must(t, os.WriteFile("/proc/sys/net/ipv4/"+name, []byte(value), 0))
	}
	front := proxy.New(proxy.Config{Cluster: noCluster{}, Route: proxy.Route{Target: applicationAddress},
		Rules: proxy.Rules{Passthrough: []string{"*"}}, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	for i := range 1000 {
		response := httptest.NewRecorder()
		if front.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/", nil)); response.Code != http.StatusOK {
			t.Fatalf("write %d got status %d", i, response.Code)
		}
	}
}
