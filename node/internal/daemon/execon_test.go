package daemon

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// namedService returns the route to a service that responds with the given name.
func namedService(t *testing.T, name string) proxy.Route {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, name) }))
	t.Cleanup(service.Close)
	return proxy.Route{Listen: freeAddress(t), Target: service.Listener.Addr().String()}
}

// Each host runs two applications in services of their own, so the follower could serve every read.
func TestFollowerServesReadsOnlyIfItsSettingsAllowIt(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	for name, c := range map[string]struct {
		adjust func(*Config)
		want   string // the host that serves the follower's reads
	}{
		"defaults":     {func(*Config) {}, "n1"},
		"listed path":  {func(c *Config) { c.ProxyRules.ReplicaPaths = []string{"/"} }, "n2"},
		"always":       {func(c *Config) { c.ExecOn = config.ExecAlways }, "n2"},
		"read replica": {func(c *Config) { c.Nonvoter = true }, "n2"},
		"embedded":     {func(c *Config) { c.Embedded = true }, "n2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			token := secure.NewToken().Reveal()
			configOf := func(name string) Config {
				return Config{Name: name, DataDir: t.TempDir(), Token: token, Timing: "wan",
					Databases: []Database{{Name: "app", Path: filepath.Join(t.TempDir(), "app.db")}},
					Proxies:   []proxy.Route{namedService(t, name), namedService(t, name)}}
			}
			first, second := configOf("n1"), configOf("n2")
			dbtest.CreateTable(t, first.Databases[0].Path)
			primary := start(t, first)
			primary.waitServed("app")
			second.Peers = []string{primary.peer()}
			c.adjust(&second)
			follower := start(t, second)
			follower.waitServed("app")
			follower.waitFor("readiness", func() bool { return follower.node.Load().readiness.Ready() == nil })
			for i, route := range second.Proxies {
				response, err := http.Get("http://" + route.Listen)
				testenv.Must(t, err)
				got, err := io.ReadAll(response.Body)
				testenv.Must(t, err)
				response.Body.Close()
				if string(got) != c.want {
					t.Errorf("proxy %d responds with %q, want the application of %s", i, got, c.want)
				}
			}
		})
	}
}
