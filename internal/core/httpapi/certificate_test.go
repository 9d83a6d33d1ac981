package httpapi

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/certificate"
	"github.com/lsnode/lsnode/internal/sys/atomicfile"
	"github.com/lsnode/lsnode/node/api"
)

// authority is a certificate authority for tests.
type authority struct {
	t    *testing.T
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	file string // path of the CA certificate
}

func newAuthority(t *testing.T, name string) *authority {
	t.Helper()
	a := &authority{t: t, dir: t.TempDir()}
	a.cert, a.key, a.file, _ = a.issue(name, &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	return a
}

// issue creates a key and a certificate, writes both to files, and returns them with their paths.
func (a *authority) issue(name string, c *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey, string, string) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	c.Subject, c.SerialNumber = pkix.Name{CommonName: name}, big.NewInt(time.Now().UnixNano())
	c.NotBefore = time.Now().Add(-time.Hour)
	if c.NotAfter.IsZero() {
		c.NotAfter = time.Now().Add(time.Hour)
	}
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), signer)
	if err != nil {
		a.t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	certFile, keyFile := filepath.Join(a.dir, name+".crt"), filepath.Join(a.dir, name+".key")
	mustWriteFile(a.t, certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	mustWriteFile(a.t, keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}))
	return cert, key, certFile, keyFile
}

func mustWriteFile(t *testing.T, path string, body []byte) {
	t.Helper()
	if err := atomicfile.WriteFile(path, body, 0o600); err != nil {
		t.Fatal(err)
	}
}

func mustReadFile(t *testing.T, path string) []byte {
	t.Helper()
	body, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return body
}

// server issues a server certificate for the given host names or IP addresses.
func (a *authority) server(name string, hosts ...string) certificate.Files {
	a.t.Helper()
	c := &x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, h)
		}
	}
	_, _, cert, key := a.issue(name, c)
	return certificate.Files{Cert: cert, Key: key}
}

// tlsServer is an HTTPS API server that records its address and public key hash in a data directory, as a node
// does.
type tlsServer struct {
	dataDir string
	address string
	cert    *certificate.Certificate
	log     *bytes.Buffer
}

func startTLSServer(t *testing.T, files certificate.Files, local *x509.Certificate, dataDir string) *tlsServer {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &tlsServer{dataDir: dataDir, address: ln.Addr().String(), log: new(bytes.Buffer)}
	mustWriteFile(t, filepath.Join(dataDir, api.TokenFile), []byte(testToken))
	log := slog.New(slog.NewTextHandler(s.log, nil))
	s.cert, err = certificate.Open(files, local, func(pin string) error {
		return api.WriteEndpoint(dataDir, api.Endpoint{Address: s.address, Pin: pin})
	}, log)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	server := New(Config{Backend: &fakeBackend{}, Tokens: clusterTokens(testToken), TLS: s.cert.TLS(), Logger: slog.New(slog.DiscardHandler)})
	go func() { done <- server.Run(ctx, ln) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return s
}

func (s *tlsServer) remote(t *testing.T, ca, cert, key string) error {
	t.Helper()
	cfg, err := api.RemoteTLS(ca, cert, key)
	if err != nil {
		t.Fatal(err)
	}
	return (&api.Client{Address: s.address, TLS: cfg}).Ready(t.Context())
}

func (s *tlsServer) local(t *testing.T) error {
	t.Helper()
	c, err := api.LocalClient(s.dataDir)
	if err != nil {
		t.Fatal(err)
	}
	return c.Ready(t.Context())
}

func checkError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("%s: %v, want %q", what, err, text)
	}
}

// Remote clients verify the server by CA and host name. Local clients ignore the name and accept only the
// public key that is recorded in the data directory.
func TestTLS(t *testing.T) {
	ca, other := newAuthority(t, "ca"), newAuthority(t, "other")
	s := startTLSServer(t, ca.server("here", "127.0.0.1"), nil, t.TempDir())
	checkError(t, "trusted", s.remote(t, ca.file, "", ""), "")
	checkError(t, "another authority", s.remote(t, other.file, "", ""), "certificate signed by unknown authority")
	checkError(t, "this host's authorities", s.remote(t, "", "", ""), "certificate signed by unknown authority")
	checkError(t, "local", s.local(t), "")
	checkError(t, "without TLS", (&api.Client{Address: s.address}).Ready(t.Context()), "the node requires TLS; use https://")

	elsewhere := startTLSServer(t, ca.server("elsewhere", "lsnode.example.com"), nil, t.TempDir())
	checkError(t, "another name", elsewhere.remote(t, ca.file, "", ""), "cannot validate certificate for 127.0.0.1")
	checkError(t, "local, another name", elsewhere.local(t), "")

	// A local client must reject a server whose public key differs from the recorded one, even if the same CA
	// signed the certificate. Record one server's address together with the other server's key.
	if err := api.WriteEndpoint(elsewhere.dataDir, api.Endpoint{Address: s.address, Pin: elsewhere.cert.Pin()}); err != nil {
		t.Fatal(err)
	}
	checkError(t, "another key", elsewhere.local(t), "another process is listening at that address")

	old := &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS11, MinVersion: tls.VersionTLS10}
	checkError(t, "TLS 1.1", (&api.Client{Address: s.address, TLS: old}).Ready(t.Context()), "protocol version")
	pool, err := certificate.ReadPool(ca.file, "")
	if err != nil {
		t.Fatal(err)
	}
	both := &http.Client{Transport: &http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{RootCAs: pool}}}
	resp, err := both.Get("https://" + s.address + "/v1/status")
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	both.CloseIdleConnections()
	if resp.ProtoMajor != 2 || resp.StatusCode != 200 {
		t.Errorf("HTTP/%d: %s", resp.ProtoMajor, resp.Status)
	}
}

// A renewed certificate is served without a restart. While the certificate and key files do not match, the
// old certificate stays in use and the error is logged once.
func TestCertificateIsRenewed(t *testing.T) {
	first, second := newAuthority(t, "first"), newAuthority(t, "second")
	files := first.server("here", "127.0.0.1")
	s := startTLSServer(t, files, nil, t.TempDir())
	checkError(t, "at first", s.remote(t, first.file, "", ""), "")
	next := second.server("here", "127.0.0.1")
	expire := s.cert.Expire // makes the next connection check the files without waiting for the check interval
	old := s.cert.Pin()
	mustWriteFile(t, files.Cert, mustReadFile(t, next.Cert))
	for range 3 {
		expire()
		checkError(t, "half renewed", s.remote(t, first.file, "", ""), "")
	}
	if n := strings.Count(s.log.String(), "private key does not match public key"); n != 1 || !strings.Contains(s.log.String(), files.Key) {
		t.Errorf("said %d times: %s", n, s.log)
	}
	checkError(t, "a reload of half", s.cert.Reload(), "provide a certificate and its matching key")
	mustWriteFile(t, files.Key, mustReadFile(t, next.Key))
	expire()
	checkError(t, "renewed", s.remote(t, second.file, "", ""), "")
	checkError(t, "the old one", s.remote(t, first.file, "", ""), "unknown authority")
	checkError(t, "local", s.local(t), "")
	if s.cert.Pin() == old {
		t.Error("the key is the same")
	}
	if err := os.Remove(files.Key); err != nil {
		t.Fatal(err)
	}
	expire()
	checkError(t, "without files", s.remote(t, second.file, "", ""), "")
	next = first.server("here", "127.0.0.1") // overwrites the files in use; Reload must apply them immediately
	checkError(t, "reload", s.cert.Reload(), "")
	checkError(t, "reloaded", s.remote(t, first.file, "", ""), "")
}

// If client CAs are configured, a client needs a certificate signed by one of them. Clients on the node's host
// may instead use the certificate that the node created in its data directory.
func TestClientCertificates(t *testing.T) {
	ca, clients, other := newAuthority(t, "ca"), newAuthority(t, "clients"), newAuthority(t, "other")
	dir := t.TempDir()
	local, err := api.MakeLocalCertificate(dir)
	if err != nil {
		t.Fatal(err)
	}
	files := ca.server("here", "127.0.0.1")
	files.ClientCA = clients.file
	s := startTLSServer(t, files, local, dir)
	client := func(a *authority, name string, use x509.ExtKeyUsage, until time.Time) error {
		_, _, cert, key := a.issue(name, &x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{use}, NotAfter: until})
		return s.remote(t, ca.file, cert, key)
	}
	soon := time.Now().Add(time.Hour)
	checkError(t, "signed", client(clients, "good", x509.ExtKeyUsageClientAuth, soon), "")
	checkError(t, "local", s.local(t), "")
	const refused = "tls: "
	checkError(t, "none", s.remote(t, ca.file, "", ""), refused)
	checkError(t, "another authority's", client(other, "bad", x509.ExtKeyUsageClientAuth, soon), refused)
	checkError(t, "a server's", client(clients, "server", x509.ExtKeyUsageServerAuth, soon), refused)
	checkError(t, "expired", client(clients, "old", x509.ExtKeyUsageClientAuth, time.Now().Add(-time.Minute)), refused)
	// Replace the client certificate in the data directory with a new one. The running server must reject it,
	// because it trusts only the certificate that it was started with.
	if _, err := api.MakeLocalCertificate(dir); err != nil {
		t.Fatal(err)
	}
	checkError(t, "one of another start", s.local(t), refused)
	info, err := os.Stat(filepath.Join(dir, "http-client.pem"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}

func TestWrongCertificateFiles(t *testing.T) {
	ca := newAuthority(t, "ca")
	good, other := ca.server("good", "127.0.0.1"), ca.server("other", "127.0.0.1")
	none := filepath.Join(t.TempDir(), "none")
	text := filepath.Join(t.TempDir(), "text")
	mustWriteFile(t, text, []byte("nothing"))
	for _, tt := range []struct {
		name  string
		files certificate.Files
		want  []string
	}{
		{"no certificate", certificate.Files{Cert: none, Key: good.Key, ClientCA: ""}, []string{none, "no such file", "--http-cert"}},
		{"no key", certificate.Files{Cert: good.Cert, Key: none, ClientCA: ""}, []string{none, good.Cert, "no such file", "--http-key"}},
		{"another key", certificate.Files{Cert: good.Cert, Key: other.Key, ClientCA: ""}, []string{good.Cert, other.Key, "private key does not match public key", "provide a certificate and its matching key"}},
		{"no key for the proxy", certificate.Files{Cert: good.Cert, Key: none, Proxy: true}, []string{none, "HTTPS certificate", "--https-key"}},
		{"endless file", certificate.Files{Cert: "/dev/zero", Key: good.Key, Proxy: true}, []string{"/dev/zero is larger than", "--https-cert"}},
		{"no PEM", certificate.Files{Cert: text, Key: good.Key, ClientCA: ""}, []string{text, "failed to find any PEM data"}},
		{"the other way round", certificate.Files{Cert: good.Key, Key: good.Cert, ClientCA: ""}, []string{good.Key, "PEM"}},
		{"no authorities", certificate.Files{Cert: good.Cert, Key: good.Key, ClientCA: none}, []string{none, "--http-client-ca"}},
		{"authorities that are none", certificate.Files{Cert: good.Cert, Key: good.Key, ClientCA: text}, []string{text, "has no certificate"}},
	} {
		_, err := certificate.Open(tt.files, nil, func(string) error { return nil }, slog.New(slog.DiscardHandler))
		for _, want := range tt.want {
			checkError(t, tt.name, err, want)
		}
	}
}

// A client on the node's host must not send the cluster token needlessly, because another process may have
// taken over the node's port. A file in the data directory says whether the node requires a token for reads.
// Status requests must carry the token only in that case.
func TestLocalClientKeepsTheToken(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, filepath.Join(dir, api.TokenFile), []byte(testToken))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	received := make(chan string, 10)
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		received <- r.Header.Get("Authorization")
		if r.Header.Get("Authorization") == "" {
			writeError(w, 401, "a token")
			return
		}
		writeJSON(w, 200, api.Status{})
	})}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(ln) }()
	defer func() { _ = srv.Close(); <-done }()
	for _, closed := range []bool{false, true} {
		if err := api.WriteEndpoint(dir, api.Endpoint{Address: ln.Addr().String(), Closed: closed}); err != nil {
			t.Fatal(err)
		}
		c, err := api.LocalClient(dir)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = c.Status(t.Context()); (err == nil) != closed {
			t.Errorf("closed %t: %v", closed, err)
		}
	}
	if a, b, c := <-received, <-received, <-received; a != "" || b != "" || c != "Bearer "+testToken || len(received) > 0 {
		t.Errorf("it was told %q, %q, %q", a, b, c)
	}
}
