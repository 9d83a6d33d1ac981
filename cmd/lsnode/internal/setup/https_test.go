//go:build linux && cgo

package setup

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"net"
	"os"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/optional/app/certs"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testcert"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const testDirectory = "https://127.0.0.1:14000/dir"

// setClusterNames writes the host's copy of the cluster's HTTPS record.
func (h *testHost) setClusterNames(directory string, names ...string) {
	h.setHTTPSRecord(state.HTTPS{Revision: 2, Names: names, Directory: directory})
}

func (h *testHost) setHTTPSRecord(record state.HTTPS) {
	data, err := json.Marshal(map[string]any{"version": 1, "record": record})
	testenv.Must(h.t, err)
	h.write(DataDir+"/https.json", string(data), 0o600)
}

func httpsRequest(names ...string) Request {
	return Request{Settings: []systemd.Setting{listSetting("https", names)}}
}

func TestSetupWarnsOfEachDroppedName(t *testing.T) {
	for _, c := range []struct{ names, want []string }{
		{[]string{"c.test"}, []string{"stops serving a.test", "stops serving b.test", "pass --https a.test --https b.test --https c.test"}},
		{[]string{"B.test"}, []string{"stops serving a.test", "!stops serving b.test"}},
		{[]string{"a.test", "b.test", "c.test"}, []string{"!warning"}},
		{[]string{"off"}, []string{"ends HTTPS for a.test", "ends HTTPS for b.test"}},
	} {
		h := newMember(t, "name: n1\n")
		h.setClusterNames(testDirectory, "a.test", "b.test")
		r := httpsRequest(c.names...)
		r.Check = true
		expectText(t, h.configure(r), c.want...)
	}
}

func TestSetupAppliesAFlagThatAnotherHostHasChanged(t *testing.T) {
	h := newMember(t, "name: n1\nhttps-acme: "+testDirectory+"\n")
	h.configure(httpsRequest("a.test"))
	h.setClusterNames(testDirectory, "a.test")
	expectText(t, h.configure(httpsRequest("a.test")), "unchanged", "!warning")

	h.setClusterNames(testDirectory+"2", "b.test")
	expectText(t, h.configure(Request{}), "unchanged", "!warning")
	expectText(t, h.configure(httpsRequest("a.test")), "changed https", "!unchanged", "stops serving b.test")
	expectText(t, h.read(systemctlLog), "restart")
	// The outdated --https-acme was not passed, so it still counts as applied.
	expectText(t, h.read(DataDir+"/https-flags.json"), testDirectory, "!a.test")
}

func TestSameNamesRetryAFailedOrderWithoutARestart(t *testing.T) {
	now, check := time.Now(), httpsRequest("a.test")
	check.Check = true
	for name, c := range map[string]struct {
		request          Request
		reason           string
		retryAfter, wait time.Duration
		retries          bool
		want             string
	}{
		"the same names":      {httpsRequest("a.test"), "failed", 0, time.Hour, true, "retries now"},
		"a short Retry-After": {httpsRequest("a.test"), "failed", time.Hour, 2 * time.Hour, true, "must wait until"},
		"a long Retry-After":  {httpsRequest("a.test"), "failed", time.Hour, time.Hour, false, "must wait until"},
		"a running order":     {httpsRequest("a.test"), "", 0, time.Hour, false, "!order"},
		"no flag":             {Request{}, "failed", 0, time.Hour, false, "!order"},
		"--check":             {check, "failed", 0, time.Hour, false, "!order"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newMember(t, "name: n1\n")
			h.configure(httpsRequest("a.test"))
			h.setHTTPSRecord(state.HTTPS{Revision: 2, Names: []string{"a.test"}, Directory: testDirectory,
				Orders: state.Orders{Attempts: 1, Error: c.reason, Earliest: now.Add(c.retryAfter), Next: now.Add(c.wait)}})
			h.write(systemctlLog, "", 0o644)
			expectText(t, h.configure(c.request), c.want)
			expectText(t, h.read(systemctlLog), "!restart")
			if _, err := os.Stat(h.open().dataDir() + "/https-retry"); (err == nil) != c.retries {
				t.Errorf("the request for a retry: %v, want it to exist: %t", err, c.retries)
			}
		})
	}
}

func TestSetupWarnsOfAMissingIntermediate(t *testing.T) {
	h, site := newMember(t, "name: n1\n"), testcert.New("a.test")
	cert, key := h.root+"/etc/lsnode/site.crt", h.root+"/etc/lsnode/site.key"
	h.write("/etc/systemd/system/lsnode.service.d/own.conf", "[Service]\nPrivateTmp=no\n", 0o644)
	r := Request{Check: true, Settings: append(set("https-cert", cert), set("https-key", key)...)}
	testenv.Must(t, testcert.Write(site, cert, key))
	expectText(t, h.configure(r), "!warning")
	testenv.Must(t, testcert.Write(testcert.Reissue(site, "Intermediate"), cert, key))
	expectText(t, h.configure(r), "warning", "no intermediate certificate")
}

func TestSetupWarnsThatARemovedFlagStaysInEffect(t *testing.T) {
	for key, want := range map[string]string{"https": "pass --https off", "https-acme": "pass --https-acme " + certs.DefaultDirectory} {
		h := newMember(t, "name: n1\nhttps: [a.test]\nhttps-acme: "+testDirectory+"\n")
		h.setClusterNames(testDirectory, "a.test")
		removal := Request{Settings: removals([]string{key})}
		expectText(t, h.configure(removal), want)
		expectText(t, h.configure(removal), "!warning")
	}
}

func TestSetupDoesNotRepeatAKeyInPlaceOfItsPath(t *testing.T) {
	h := newMember(t, "name: n1\n")
	err := h.open().Configure(t.Context(), Request{Settings: set("https-key", "-----BEGIN PRIVATE KEY-----\nsecret")})
	expectText(t, []any{err, h.output.String()}, "path of a file", "!secret")
}

func TestExportHasTheClustersNames(t *testing.T) {
	h := newMember(t, "name: n1\nhttps: [old.test]\nhttps-acme: https://127.0.0.1:1/old\n")
	expectText(t, h.export().Settings.Config, "old.test") // the node has not applied its flags yet

	h.write(EnvironmentFile, "LSNODE_HTTPS=variable.test\n", 0o600)
	h.setClusterNames(testDirectory, "a.test", "b.test")
	expectText(t, h.export().Settings, "a.test", "b.test", testDirectory, "!old", "!variable.test")
	testenv.Must(t, h.open().Export())
	expectText(t, &h.output, "a.test", testDirectory, "!old")
	recovering := newTestHost(t).inherit(h, Request{})
	expectText(t, httpsFlags(recovering.settings.get), "[a.test b.test] "+testDirectory)

	h.setClusterNames(certs.DefaultDirectory, "a.test")
	expectText(t, h.export().Settings, "a.test", "!https-acme")
	h.setClusterNames(testDirectory)
	expectText(t, h.export().Settings, "!https")
}

func TestExportHasNoHTTPSKey(t *testing.T) {
	h, cert := newMember(t, "name: n1\n"), testcert.New("a.test")
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	testenv.Must(t, err)
	h.setHTTPSRecord(state.HTTPS{Revision: 2, Names: []string{"a.test"}, Directory: testDirectory, Account: state.Account{Key: key},
		Certificates: []state.Certificate{{Chain: cert.Certificate, Key: key}}})
	trace := base64.StdEncoding.EncodeToString(key[36:48]) // a part of the secret, within the first line of PEM
	expectText(t, h.read(DataDir+"/https.json"), trace)
	h.export()
	expectText(t, h.output.String()+h.read("/site.json"), "a.test", "!"+trace, "!PRIVATE")
	testenv.Must(t, h.open().Export())
	expectText(t, &h.output, "a.test", "!"+trace, "!PRIVATE")
}

func TestAwaitOnlyWarnsOfAMissingCertificate(t *testing.T) {
	h := newTestHost(t)
	missing := api.Finding{Kind: health.KindApplication, Node: "n1", Code: api.CodeHTTPS, Message: "a.test has no certificate"}
	h.write(ConfigFile, "data-dir: "+serveStatuses(t, api.Status{Node: "n1", Settings: &api.Settings{}, Problems: []api.Finding{missing}}), 0o644)
	h.cli.Ready = func(context.Context, *api.Client) (string, []string, error) { return "ready", nil, nil }
	testenv.Must(t, h.open().Await(t.Context(), false))
	expectText(t, &h.output, "ready", "warning: a.test has no certificate")
}

func TestSetupChecksThePortForHTTPS(t *testing.T) {
	const ip = "127.196.0.1"
	taken, err := net.Listen("tcp", ip+":443")
	if err != nil {
		testenv.Missing(t, testenv.Root, "listen on port 443: %v", err)
	}
	defer taken.Close()
	for name, c := range map[string]struct {
		plain, changed, names, nodeListens string
		want                               []string
	}{
		"enabled on port 80":    {ip + ":80", "https", "a.test", "", []string{"cannot serve HTTPS"}},
		"behind a web server":   {ip + ":8080", "https", "a.test", "", []string{"move the proxy to port 80", "!stop it", "<nil>"}},
		"moved to port 80":      {ip + ":80", "proxy", "a.test", "", []string{"once you stop it", "<nil>"}},
		"a deploy":              {ip + ":80", "exec", "a.test", "", []string{"!443"}},
		"turned off":            {ip + ":80", "https", "off", "", []string{"!443"}},
		"without HTTPS":         {ip + ":80", "proxy", "", "", []string{"!443"}},
		"the node has the port": {ip + ":80", "https", "a.test", ip + ":443", []string{"!443"}},
		"the port is free":      {"127.196.0.2:80", "https", "a.test", "", []string{"!443"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newMember(t, "name: n1\n")
			h.replaceStatuses(api.Status{HTTPS: &api.HTTPS{Listen: c.nodeListens}})
			s := h.open()
			v, err := s.resolve(inputs{installed: s.installed, request: httpsRequest(c.names)})
			testenv.Must(t, err)
			err = v.checkHTTPSPort(t.Context(), servicePlan{changed: []string{c.changed},
				config: node.Config{Proxies: []proxy.Route{{Listen: c.plain}}}})
			expectText(t, []any{err, h.output.String()}, c.want...)
		})
	}
}
