//go:build linux

package frontends

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testcert"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A site whose web server redirects port 80, and passes everything on port 443 to the proxy, follows the steps of address.md.
// The cluster has its certificate before the web server stops, and leaves port 443 to that server until the proxy has port 80.
func TestMoveFromAWebServer(t *testing.T) {
	network := enterCertifiedNetwork(t, "nginx", "caddy")
	if network == nil {
		return
	}
	for i, start := range []func(t *testing.T, name, address string){startSecureNginx, startSecureCaddy} {
		s := newCertifiedSite(t, i+1, 24*time.Hour, authorityBehavior{})
		n := s.configure(nil, s.https(s.name)...)
		address := addressOf(n)
		network.resolve(t, s.name, address)
		t.Run("behind the web server", func(t *testing.T) { // the server ends with the subtest
			start(t, s.name, address)
			awaitPort(t, address+":443")
			moveProxy(n, "8081")
			s.start(n)
			s.await(n, "a certificate", func(st api.Status) bool { return st.HTTPS != nil && !st.HTTPS.Names[0].NotAfter.IsZero() })
		})
		t.Run("the web server restarts", func(t *testing.T) {
			s.await(n, "the notice about port 80", func(st api.Status) bool { return findHTTPS(st.Notices, "port 80") != nil })
			s.await(n, "no problem", func(st api.Status) bool { return findHTTPS(st.Problems, "") == nil })
			time.Sleep(time.Second) // a proxy that waits for port 443 would take it meanwhile
			free, err := net.Listen("tcp", address+":443")
			testenv.Must(t, err)
			free.Close()
		})
		testenv.Must(t, n.Terminate(stopTimeout))
		moveProxy(n, "80")
		s.start(n)
		s.awaitServed(s.name, nil, n)
		s.await(n, "no problem", func(st api.Status) bool { return findHTTPS(st.Problems, "") == nil })
		s.expectOrders(t, s.name)
	}
}

func moveProxy(n *testcluster.Node, port string) {
	n.Args[slices.Index(n.Args, "--proxy")+1] = addressOf(n) + ":" + port + "=" + applicationAddress
}

func startSecureNginx(t *testing.T, name, address string) {
	certificates := t.TempDir()
	localCertificate(t, certificates)
	redirect := fmt.Sprintf("server { listen %s:80; return 301 https://$host$request_uri; }\n", address)
	startNginx(t, address+":80", redirect+replace(t, siteBlock(t, "nginx.md", tlsLines),
		"/etc/letsencrypt/live/"+site, certificates, site, name, "listen 443", "listen "+address+":443", "127.0.0.1:8080", address+":8081"))
}

func startSecureCaddy(t *testing.T, name, address string) {
	dir := t.TempDir()
	cert, key := dir+"/site.crt", dir+"/site.key"
	testenv.Must(t, testcert.Write(testcert.New(name), cert, key))
	config := fmt.Sprintf("{\nadmin off\ndefault_bind %[1]s\n}\n%[2]s {\ntls %[3]s %[4]s\nreverse_proxy %[1]s:8081\n}\n", address, name, cert, key)
	serve(t, dir, "caddy", "run", "--config", write(t, dir, "Caddyfile", config))
}
