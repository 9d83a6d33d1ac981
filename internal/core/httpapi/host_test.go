package httpapi

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// requestAt returns a GET request that has arrived at the address local.
func requestAt(t *testing.T, local, host, path string) *http.Request {
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(local)})
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil)
	r.Host = host
	return r
}

func statusOf(s *Server, r *http.Request) int {
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	return w.Code
}

func TestLoopbackRequestMustNameThisHostOrHaveAToken(t *testing.T) {
	s := guardedServer(t, &fakeBackend{}, Tokens{Admin: []string{adminToken}})
	system, err := os.Hostname()
	testenv.Must(t, err)
	s.names = newHostNames([]string{"Alias:7480", ""})
	s.names.lookupAddr = func(context.Context, string) ([]string, error) {
		return []string{"web1.example.org.", "localhost.localdomain."}, nil
	}
	for _, tt := range []struct {
		name, local, host, token string
		tls                      bool
		want                     int
	}{
		{name: "IPv4", local: "127.0.0.1", host: "127.0.0.1:7480", want: 200},
		{name: "IPv6", local: "::1", host: "[::1]:7480", want: 200},
		{name: "localhost", local: "127.0.0.1", host: "LocalHost.:8000", want: 200},
		{name: "system's name", local: "127.0.1.1", host: system, want: 200},
		{name: "full name", local: "127.0.1.1", host: "web1.example.org:7480", want: 200},
		{name: "further name of the address", local: "127.0.0.1", host: "localhost.localdomain", want: 200},
		{name: "configured name", local: "127.0.0.1", host: "alias", want: 200},
		{name: "no name", local: "127.0.0.1", want: 200},
		{name: "other name", local: "127.0.0.1", host: "elsewhere.example:7480", want: 401},
		{name: "other name on IPv6", local: "::1", host: "elsewhere.example", want: 401},
		{name: "other domain", local: "127.0.1.1", host: "web1.elsewhere.example", want: 401},
		{name: "name that starts like localhost", local: "127.0.0.1", host: "localhost.elsewhere.example", want: 401},
		{name: "invalid token", local: "127.0.0.1", host: "elsewhere.example", token: "guess", want: 401},
		{name: "admin token", local: "127.0.0.1", host: "elsewhere.example", token: adminToken, want: 200},
		{name: "cluster token", local: "127.0.0.1", host: "elsewhere.example", token: testToken, want: 200},
		{name: "TLS", local: "127.0.0.1", host: "elsewhere.example", tls: true, want: 200},
		{name: "other address", local: "192.0.2.1", host: "elsewhere.example", want: 200},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := requestAt(t, tt.local, tt.host, "/v1/status")
			if tt.token != "" {
				r.Header.Set("Authorization", "Bearer "+tt.token)
			}
			if tt.tls {
				r.TLS = new(tls.ConnectionState)
			}
			if got := statusOf(s, r); got != tt.want {
				t.Errorf("status = %d, want %d", got, tt.want)
			}
		})
	}
}

func TestReadTokenAllowsAnyHostName(t *testing.T) {
	s := guardedServer(t, &fakeBackend{}, Tokens{Read: []string{readToken}})
	r := requestAt(t, "127.0.0.1", "elsewhere.example", "/v1/status")
	r.Header.Set("Authorization", "Bearer "+readToken)
	if got := statusOf(s, r); got != http.StatusOK {
		t.Errorf("status = %d, want 200", got)
	}
}

func TestEndpointsThatRespondToAnyHostName(t *testing.T) {
	for _, tenants := range []bool{false, true} {
		s := guardedServer(t, &fakeBackend{}, Tokens{})
		s.cfg.MetricsNameTenants = tenants
		open := map[string]bool{"/livez": true, "/readyz": true, "/primary": true, "/replica": true, "/{$}": true,
			"/web/{file}": true, "/metrics": !tenants}
		for _, e := range s.routes() {
			r := requestAt(t, "127.0.0.1", "elsewhere.example", e.target())
			r.Method = e.methods[0]
			if got := statusOf(s, r); (got != http.StatusUnauthorized) != open[e.path] {
				t.Errorf("with tenants = %t, %s has status %d, want open = %t", tenants, e.path, got, open[e.path])
			}
		}
	}
}
