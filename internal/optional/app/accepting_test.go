package app

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestHostWithAHangingApplicationIsNotPromotable(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the application received %s %s, want no request", r.Method, r.URL)
	}))
	defer server.Close()
	routes := []proxy.Route{{Target: server.Listener.Addr().String()}}
	a := &Supervisor{Roles: &role.Roles{Config: &config.Config{Proxies: routes}}}
	if a.CheckPromotable(t.Context()) == nil {
		t.Error("CheckPromotable() = nil, want an error while the application only listens")
	}
	server.Start()
	testenv.Eventually(t, "the host is promotable", func() bool { return a.CheckPromotable(t.Context()) == nil })
}
