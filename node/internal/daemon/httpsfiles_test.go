package daemon

import (
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testcert"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestProxyServesAndReloadsTheOperatorsCertificate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir, reload := t.TempDir(), make(chan Config)
		certFile, keyFile := filepath.Join(dir, "site.crt"), filepath.Join(dir, "site.key")
		install := func() *tls.Certificate {
			cert := testcert.New("shop.example")
			testenv.Must(t, testcert.Write(cert, certFile, keyFile))
			return cert
		}
		cert := install()
		w := newTrio(t, func(cfg *Config) {
			if cfg.Name == "n2" {
				cfg.HTTPSCert, cfg.HTTPSKey, cfg.Reload = certFile, keyFile, reload
			}
		})
		follower := w.nodes[1]
		submit := func(when string, trusted *tls.Certificate) {
			t.Helper()
			transport := follower.http.Transport.(*http.Transport).Clone()
			transport.TLSClientConfig, transport.ForceAttemptHTTP2 = testcert.Trusting(trusted), true
			transport.TLSClientConfig.ServerName = "shop.example"
			defer transport.CloseIdleConnections()
			resp, err := (&http.Client{Transport: transport}).Post("https://"+proxy.HTTPSAddress(follower.proxyAddr), "", strings.NewReader("form"))
			if err != nil {
				t.Fatalf("%s: %v", when, err)
			}
			defer resp.Body.Close()
			if body, _ := io.ReadAll(resp.Body); resp.ProtoMajor != 2 || resp.StatusCode != http.StatusOK || !strings.HasPrefix(string(body), "n1 ") {
				t.Errorf("%s: got %s %s %q", when, resp.Proto, resp.Status, body)
			}
		}
		submit("at the start", cert)

		cert = install()
		time.Sleep(time.Second)
		submit("after a renewal", cert)

		cert = install()
		reload <- follower.cfg
		time.Sleep(time.Millisecond)
		submit("after a reload", cert)

		testenv.Must(t, os.WriteFile(keyFile, []byte("half a key"), 0o600))
		time.Sleep(time.Second)
		submit("with an invalid key", cert)
		if _, err := follower.cfg.Prepare(); err == nil || !strings.Contains(err.Error(), "read HTTPS certificate "+certFile) {
			t.Errorf("the check of the invalid key returned %v", err)
		}
		reportsFiles := func() bool {
			return slices.ContainsFunc(follower.node.Load().proxies.Findings(nil).Problems, func(p api.Finding) bool {
				return p.Code == api.CodeHTTPS && strings.Contains(p.Message, keyFile)
			})
		}
		if !reportsFiles() {
			t.Error("no problem reports the invalid key, with which the node would not start")
		}

		install()
		if time.Sleep(time.Second); reportsFiles() {
			t.Error("the problem outlasts the repair if no visitor connects")
		}
	})
}
