package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const (
	httpsName     = "app.example.com"
	acmeDirectory = "https://" + labAddress + ":14000/dir"
)

// authority is Pebble, Let's Encrypt's test server, on a lab's network.
type authority struct {
	*lab
	dir string // has api.pem for its API, root.pem for the certificates that it issues, and its log
}

// serveAuthority starts Pebble, with a DNS server that resolves every name to the given address.
func (l *lab) serveAuthority(address string) authority {
	a := authority{l, l.t.TempDir()}
	l.do("cd " + a.dir + "; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=authority " +
		"-addext subjectAltName=IP:" + labAddress + " -out api.pem -keyout api.key")
	must(l.t, os.WriteFile(filepath.Join(a.dir, "pebble.json"), fmt.Appendf(nil, `{"pebble": {"listenAddress": "%[1]s:14000",
		"managementListenAddress": "%[1]s:15000", "certificate": "api.pem", "privateKey": "api.key", "httpPort": 80, "tlsPort": 443}}`,
		labAddress), 0o600))
	l.serve("pebble-challtestsrv", "-defaultIPv4="+address, "-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01=")
	l.serve("sh", "-c", "cd "+a.dir+"; PEBBLE_VA_NOSLEEP=1 exec pebble -dnsserver 127.0.0.1:8053 -config pebble.json >log 2>&1")
	eventually(l.t, func() error {
		_, err := l.try("cd " + a.dir + "; " + curl + "--cacert api.pem -o root.pem https://" + labAddress + ":15000/roots/0")
		return err
	})
	return a
}

// output runs a script in the authority's directory, and returns what it prints.
func (a authority) output(script string) string {
	a.t.Helper()
	out, err := a.try("cd " + a.dir + "; " + script)
	must(a.t, err)
	return out
}

// expectSite waits until a host serves the site over HTTP/2 with a certificate from this authority, and redirects port 80.
func (a authority) expectSite(h *host) {
	a.t.Helper()
	eventually(a.t, func() error {
		visit := fmt.Sprintf("%s--cacert %s/root.pem --connect-to ::%s: -o /dev/null -L -w '%%{http_version} %%{url_effective}' http://%s/form",
			curl, a.dir, h.address, httpsName)
		got, err := a.try(visit)
		if want := "2 https://" + httpsName + "/form"; err == nil && got != want {
			return fmt.Errorf("%s: a visit ends with %q, want %q", h.name, got, want)
		}
		return err
	})
}

// browse opens a URL in Chromium through a host, and returns the document after its scripts have run. Chromium accepts only
// a chain with this authority's intermediate certificate.
func (a authority) browse(h *host, url string) string {
	a.t.Helper()
	pin := a.output(curl + "--cacert api.pem https://" + labAddress + ":15000/intermediates/0 | openssl x509 -pubkey -noout |" +
		" openssl pkey -pubin -outform der | openssl dgst -sha256 -binary | base64")
	return a.output(fmt.Sprintf("HOME=$PWD chromium --headless --no-sandbox --disable-gpu --disable-background-networking --user-data-dir=profile "+
		"--host-resolver-rules='MAP %s %s, MAP * ~NOTFOUND' --ignore-certificate-errors-spki-list=%s --virtual-time-budget=10000 "+
		"--dump-dom %s 2>chromium.log", httpsName, h.address, pin, url))
}

// Three hosts that have followed the README obtain one certificate with its command for HTTPS. Chromium then loads a page and
// sends a form over HTTP/2 through a follower. The test needs Debian's pebble, chromium and openssl on this machine.
func TestServersHTTPS(t *testing.T) {
	long(t)
	for _, tool := range []string{"pebble", "pebble-challtestsrv", "chromium", "openssl"} {
		if _, err := exec.LookPath(tool); err != nil && os.Getenv("LSNODE_CI") == "1" {
			t.Fatal(err)
		} else if err != nil {
			t.Skip(err)
		}
	}
	r := newReader(t, prepareLabs(t))
	t.Parallel()
	ca := r.serveAuthority("10.0.0.2")
	trustAndResolve := func(h *host) {
		h.write("/etc/authority.pem", ca.output("cat api.pem"))
		h.do("echo 10.0.0.2 " + httpsName + " >>/etc/hosts")
	}
	first := r.provisionFirst(currentPackage)
	trustAndResolve(first)
	first.do("echo SSL_CERT_FILE=/etc/authority.pem >>credentials\n" + r.backUp + "\n" + r.prepare)
	for range 2 {
		h := r.provision(currentPackage)
		trustAndResolve(h)
		r.join(h)
	}

	first.do(strings.Replace(r.serveHTTPS, " --https ", " --https-acme "+acmeDirectory+" --https ", 1))
	for _, h := range r.hosts {
		ca.expectSite(h)
	}
	first.await("lsnode health --cluster")

	must(t, r.checkPrimary())
	follower := r.others(r.primary)[0]
	const want = "https: page h2, form h2, rows 0 1<"
	if page := ca.browse(follower, "http://"+httpsName+"/form"); !strings.Contains(page, want) {
		t.Errorf("through %s, Chromium's document lacks %q:\n%s", follower.name, want, page)
	}
	must(t, hasRows(r.primary.do("runuser -u app -- sqlite3 /srv/app/app.db 'SELECT n FROM notes'"), 1))

	follower.do("systemctl restart lsnode")
	ca.expectSite(follower)
	if orders := ca.output("grep -c 'Added order' log"); orders != "1" {
		t.Errorf("the authority received %s orders", orders)
	}
}
