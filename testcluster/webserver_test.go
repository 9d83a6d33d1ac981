package testcluster_test

import (
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// nginxFrame wraps the documented configuration so that nginx runs as a single process with all its files
// in its prefix directory.
const nginxFrame = `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path temp-body;
    proxy_temp_path temp-proxy;
    fastcgi_temp_path temp-fastcgi;
    uwsgi_temp_path temp-uwsgi;
    scgi_temp_path temp-scgi;
%s}
`

// caddyFrame wraps the documented configuration so that Caddy has no admin endpoint and listens only on
// loopback.
const caddyFrame = `{
    admin off
    default_bind 127.0.0.1
}
%s`

// nginx starts nginx with the documented configuration and returns its address.
func (w *webCluster) nginx(path string) string {
	w.t.Helper()
	address := w.address()
	config := w.snippet("nginx.md", "nginx", 0)
	upstream, _, _ := strings.Cut(config.text, "map ")
	config.replace(upstream, w.snippet("load-balancers.md", "nginx", 0).text, 1)
	config.replace("listen 80;", "listen "+address+";", 1)
	for i, n := range w.Nodes {
		config.replace(fmt.Sprintf("10.0.0.%d:8080", i+1), w.fronts[n], 1)
	}
	config.text = fmt.Sprintf(nginxFrame, config.text)
	w.server(path, "-e", "stderr", "-p", w.Dir, "-c", config.write("nginx.conf"))
	return address
}

// caddyfile adapts one of the documentation's Caddy configurations to the test cluster, and returns the path of
// the resulting file.
//
// Caddy sends every health check to the same port. The test nodes share one IP address, so all checks reach a
// single node, which the health parameter selects.
func (w *webCluster) caddyfile(number int, address, port string, behind map[*testcluster.Node]string, health *testcluster.Node) string {
	w.t.Helper()
	config := w.snippet("address.md", "caddy", number)
	config.replace("app.example.com {", "http://"+address+" {", 1)
	config.replace("health_port 7480", "health_port "+httpPort(health), 1)
	for i, n := range w.Nodes {
		config.replace(fmt.Sprintf("10.0.0.%d:%s", i+1, port), behind[n], 1)
	}
	config.text = fmt.Sprintf(caddyFrame, config.text)
	return config.write(fmt.Sprintf("Caddyfile-%d", number))
}

// The behind method returns a copy of the fixture whose simulated browsers send all requests to a web server at
// the given address.
func (w *webCluster) behind(address string) *webCluster {
	b := &webCluster{world: w.world, fronts: map[*testcluster.Node]string{}}
	for _, n := range w.Nodes {
		b.fronts[n] = address
	}
	return b
}

// checkBookmarkCookie checks that the web server at address forwards lsnode's bookmark cookie in both
// directions. The cookie records a client's last write, for read-your-writes consistency. Replication in the
// test is too fast for a lost cookie to cause a stale read, so this needs an explicit check.
func (w *webCluster) checkBookmarkCookie(server, address string, primary *testcluster.Node) {
	w.t.Helper()
	jar, err := cookiejar.New(nil)
	testenv.Must(w.t, err)
	client, site := &http.Client{Jar: jar, Timeout: 15 * time.Second}, &url.URL{Scheme: "http", Host: address, Path: "/"}
	_, err = w.request(client, http.MethodPost, address, 0)
	testenv.Must(w.t, err)
	if !slices.ContainsFunc(jar.Cookies(site), func(c *http.Cookie) bool { return c.Name == proxy.CookieBookmark }) {
		w.t.Errorf("%s: a write came back without its bookmark", server)
	}
	for range 12 {
		jar.SetCookies(site, []*http.Cookie{{Name: proxy.CookieBookmark, Value: proxy.Marks{Unknown: true}.String(), Path: "/"}})
		if page, err := w.request(client, http.MethodGet, address, 0); err != nil || page.Node != primary.Name {
			w.t.Fatalf("%s: a read that only %s can answer went to %+v, %v", server, primary.Name, page, err)
		}
	}
}

// documented reports whether the documentation allows a certain request failure after the primary dies. The
// arguments are the web server's name and a description of the request and its error.
//
// Only writes may fail. They get 502 if the outcome is unknown. Caddy before 2.7.5 also returns 503 while it
// knows of no healthy node.
func documented(server, failed string) bool {
	return strings.HasPrefix(failed, http.MethodPost) &&
		(strings.Contains(failed, ": 502 ") || server == "Caddy" && strings.HasSuffix(failed, ": 503 "))
}

// TestWebServers runs nginx and Caddy, configured as documented, in front of lsnode's HTTP proxies. Simulated
// browsers must read their own writes. When the primary and its application crash, only writes and unlisted reads may fail, and
// only with the documented status codes.
func TestWebServers(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "compiles or starts other programs")
	nginx, caddy := installed(t, "nginx"), installed(t, "caddy")
	w := startWebCluster(t, 2*time.Minute, "--proxy-sync", "--proxy-replica-paths", "*")
	old := w.primary()
	stays := w.Nodes[slices.IndexFunc(w.Nodes, func(n *testcluster.Node) bool { return n != old })]
	address := w.address()
	w.server(caddy, "run", "--adapter", "caddyfile", "--config", w.caddyfile(0, address, "8080", w.fronts, stays))
	servers := map[string]string{"nginx": w.nginx(nginx), "Caddy": address}
	other := w.caddyfile(1, address, "3000", w.targets, stays)
	if output, err := w.command(caddy, "validate", "--adapter", "caddyfile", "--config", other).CombinedOutput(); err != nil {
		t.Errorf("Caddy's snippet without lsnode's proxies: %v\n%s", err, output)
	}

	client := &http.Client{Timeout: 15 * time.Second}
	var seq int64
	writes := func(server string, on *testcluster.Node) {
		t.Helper()
		w.requestUntil(client, http.MethodPost, servers[server], server+" to write on "+on.Name, &seq, func(p app.Page) bool { return p.Node == on.Name })
	}
	ends := map[string]func() []*visitor{}
	for server, address := range servers {
		writes(server, old)
		w.checkBookmarkCookie(server, address, old)
		ends[server] = w.behind(address).startVisitors(3, true)
	}
	w.pause(time.Second)
	old.Crash()
	w.apps[old].Kill()
	heir := w.primary(old)
	for server := range servers {
		writes(server, heir)
	}
	for server, end := range ends {
		reads, writes := 0, 0
		var failed []string
		for _, v := range end() {
			reads, writes, failed = reads+v.reads, writes+v.writes, append(failed, v.failed...)
		}
		t.Logf("%s: %d reads, %d writes, %d not answered: %q", server, reads, writes, len(failed), failed)
		for _, f := range failed {
			if !documented(server, f) {
				t.Errorf("%s: %s", server, f)
			}
		}
	}
	delete(w.apps, old)
	w.finishWebs()
}
