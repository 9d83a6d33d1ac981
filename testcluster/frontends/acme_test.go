//go:build linux

package frontends

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

const directory = "https://127.0.0.1:14000/dir"

// authority is a running Pebble with its DNS server.
type authority struct {
	t     *testing.T
	roots *x509.CertPool
}

// startAuthority starts Pebble, and makes later child processes trust its API. It validates every order anew.
func startAuthority(t *testing.T, lifetime time.Duration) *authority {
	t.Helper()
	preparePebble(t)
	return &authority{t, startPebble(t, 14000, lifetime)}
}

// preparePebble starts the DNS server and sets the variables that all Pebbles of a test share.
func preparePebble(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	cert, _ := localCertificate(t, dir)
	for name, value := range map[string]string{"SSL_CERT_FILE": cert, "REQUESTS_CA_BUNDLE": cert,
		"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_AUTHZREUSE": "0", "PEBBLE_WFE_NONCEREJECT": "0"} {
		t.Setenv(name, value)
	}
	serve(t, dir, "pebble-challtestsrv", "-defaultIPv4=", "-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01=")
	for _, port := range []string{"8053", "8055"} {
		awaitPort(t, "127.0.0.1:"+port)
	}
}

// startPebble starts a Pebble whose API has the given port, and returns its root certificate. It needs [preparePebble].
func startPebble(t *testing.T, port int, lifetime time.Duration, variables ...string) *x509.CertPool {
	t.Helper()
	dir := t.TempDir()
	cert, key := localCertificate(t, dir)
	address, management := fmt.Sprint("127.0.0.1:", port), fmt.Sprint("127.0.0.1:", port+1000)
	config := write(t, dir, "pebble.json", fmt.Sprintf(`{"pebble": {
		"listenAddress": %q, "managementListenAddress": %q, "httpPort": 80, "tlsPort": 443,
		"certificate": %q, "privateKey": %q, "certificateValidityPeriod": %.0f}}`, address, management, cert, key, lifetime.Seconds()))
	serve(t, dir, slices.Concat([]string{"env"}, variables, []string{"pebble", "-dnsserver", "127.0.0.1:8053", "-config", config})...)
	awaitPort(t, address)
	awaitPort(t, management)
	resp, err := http.Get("https://" + management + "/roots/0")
	testenv.Must(t, err)
	defer resp.Body.Close()
	root, err := io.ReadAll(resp.Body)
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(root) {
		t.Fatalf("read Pebble's root certificate: %q, %v", root, err)
	}
	return roots
}

// resolve points the site's name to all hosts. Pebble sends its challenges to the one with the given index.
func (a *authority) resolve(first int) {
	a.t.Helper()
	addresses := strings.Join(slices.Concat(hosts[first:], hosts[:first]), `","`)
	for _, path := range []string{"clear-a", "add-a"} {
		resp, err := http.Post("http://127.0.0.1:8055/"+path, "", strings.NewReader(`{"host":"`+site+`.","addresses":["`+addresses+`"]}`))
		testenv.Must(a.t, err)
		resp.Body.Close()
	}
}

// awaitCertificate waits until a host serves the application with a certificate from this authority whose
// serial number differs from old. It returns that number.
func (a *authority) awaitCertificate(host, old string) (serial string) {
	a.t.Helper()
	transport := dialing(host + ":443")
	transport.TLSClientConfig = &tls.Config{RootCAs: a.roots}
	testenv.Succeeds(a.t, "the check passes", func() error {
		resp, err := (&http.Client{Transport: transport, Timeout: 20 * time.Second}).Get("https://" + site)
		if err != nil {
			return fmt.Errorf("%s: %w", host, err)
		}
		resp.Body.Close()
		if serial = resp.TLS.PeerCertificates[0].SerialNumber.String(); serial == old || resp.StatusCode != http.StatusOK {
			return errors.New(host + " responds with " + resp.Status + " and certificate " + serial)
		}
		return nil
	})
	return serial
}

// Each host obtains and renews its certificate, although every challenge arrives at another host.
func TestNginxRenewsOnEveryHost(t *testing.T) {
	if !testenv.Long() {
		t.Skip("runs certbot six times: LSNODE_LONG=1 runs it")
	}
	if !isolate(t, "nginx", "certbot", "pebble", "pebble-challtestsrv") {
		return
	}
	startApplication(t)
	ca := startAuthority(t, 24*time.Hour) // so short that a renewal is due
	dirs, relays := make([]string, len(hosts)), make([]string, len(hosts))
	for i, host := range hosts {
		dirs[i] = t.TempDir()
		relays[i] = replace(t, snippet(t, "nginx.md", "nginx", relayBlock), "listen 80;", "listen "+host+":80;")
		serve(t, dirs[i], nginx(t, dirs[i], relays[i])...)
		awaitPort(t, host+":80")
	}
	for i, host := range hosts {
		dir := dirs[i]
		reload := strings.Join(nginx(t, dir, relays[i]), " ") + " -s reload"
		local := fmt.Sprintf(" --config-dir %[1]s/etc --work-dir %[1]s/work --logs-dir %[1]s/log", dir)
		ca.resolve((i + 1) % len(hosts))
		obtain := replace(t, snippet(t, "nginx.md", "shell", 0), "10.0.0.1", host, "/usr/sbin/nginx -s reload", reload)
		run(t, "sh", "-c", strings.TrimSpace(obtain)+" --server "+directory+local)
		nginx(t, dir, relays[i]+replace(t, siteBlock(t, "nginx.md", tlsLines), "listen 443", "listen "+host+":443", "/etc/letsencrypt", dir+"/etc"))
		run(t, "sh", "-c", reload)
		first := ca.awaitCertificate(host, "")

		ca.resolve((i + 2) % len(hosts))
		run(t, "sh", "-c", "certbot -q renew --no-random-sleep-on-renew"+local) // the command of Debian's timer
		ca.awaitCertificate(host, first)
	}
}
