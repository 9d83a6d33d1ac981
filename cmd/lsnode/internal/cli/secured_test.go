package cli

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/certificate"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// writeSelfSignedCert writes a self-signed certificate for host, and its key.
func writeSelfSignedCert(t *testing.T, certFile, keyFile, host string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: host}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, DNSNames: []string{host},
	}
	if ip := net.ParseIP(host); ip != nil {
		c.DNSNames, c.IPAddresses = nil, []net.IP{ip}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, certFile, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	writeFile(t, keyFile, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})))
}

const (
	adminToken    = "lsh1-the-first-token-of-the-admins"
	readToken     = "lsh1-the-first-token-of-the-readers"
	nextReadToken = "lsh1-the-next-token-of-the-readers"
)

// A real node that requires TLS and tokens accepts local commands, and checks the token of remote ones. On
// SIGHUP it picks up a replaced certificate and replaced tokens.
func TestTokensAndTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	data, cert, key := at("data"), at("http.crt"), at("http.key")
	writeSelfSignedCert(t, cert, key, "elsewhere.example.com")
	writeFile(t, at("admins"), adminToken+"\n")
	writeFile(t, at("readers"), "# the dashboard's\n"+readToken+"\n")
	if out, err := sqlite(t, at("app.db"), "CREATE TABLE t(x)"); err != nil {
		t.Fatal(out, err)
	}
	cmd, log := startProgram(t, "run", "--name", "n1", "--data-dir", data, "--db", at("app.db"), "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0",
		"--http-cert", cert, "--http-key", key, "--http-admin-token-file", at("admins"), "--http-read-token-file", at("readers"))
	await(t, "become ready", func(context.Context) error {
		if got := call(t, nil, nil, "health", "--data-dir", data); got.code != 0 {
			return errors.New(got.err)
		}
		return nil
	})
	address, err := readAddress(data)
	if err != nil {
		t.Fatal(err)
	}
	check := func(code int, want string, args ...string) {
		t.Helper()
		got := call(t, nil, nil, args...)
		if got.code != code || !strings.Contains(got.out+got.err, want) {
			t.Errorf("%q: %+v, want %q", args, got, want)
		}
	}
	remotely := func(token string, args ...string) []string {
		args = append(args, "--http", "https://"+address, "--http-ca", cert)
		if token != "" {
			args = append(args, "--http-token-file", writeFile(t, at("given"), token))
		}
		return args
	}

	// The certificate is for another host name. Commands with --data-dir work anyway, because they verify the
	// server against a key digest in the data directory instead of checking the name.
	check(0, "this node n1 (primary)", "status", "--data-dir", data)
	// status shows the HTTPS address that the node listens on
	check(0, "https://127.0.0.1:", "status", "--data-dir", data)
	check(0, "", "pause", "--data-dir", data)
	check(0, "", "resume", "--data-dir", data)
	check(1, "certificate", remotely(readToken, "status")...)
	check(1, "the node requires TLS; use https://", "status", "--http", address)

	hup := func(want string) {
		t.Helper()
		before := strings.Count(log.String(), want)
		if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		await(t, want+" in the log", func(context.Context) error {
			if strings.Count(log.String(), want) == before {
				return os.ErrNotExist
			}
			return nil
		})
	}
	const taken = `"msg":"reloaded the configuration"`
	writeSelfSignedCert(t, cert, key, "127.0.0.1")
	hup(taken)
	check(0, "this node n1 (primary)", "status", "--data-dir", data)
	check(1, "pass the certificate authority with --http-ca", "status", "--http", "https://"+address)

	check(0, "ready", remotely("", "health")...) // health checks need no token
	check(1, "or --http-token-file with one of the node's tokens", remotely("", "status")...)
	check(1, "does not accept the first token in", remotely(nextReadToken, "status")...)
	check(0, "this node n1", remotely(readToken, "status")...)
	check(0, "this node n1", remotely(adminToken, "status")...)
	check(0, "the first primary", remotely(readToken, "history")...)
	check(0, "", remotely(readToken, "sync", "app")...)
	check(1, "the token is read-only", remotely(readToken, "pause")...)
	check(2, "--http-token-file with an admin token", remotely("", "pause")...)
	check(0, "", remotely(adminToken, "pause")...)
	check(0, "", remotely(adminToken, "resume")...)

	// Rotate the read token without locking clients out: first accept both tokens, then only the new one.
	writeFile(t, at("readers"), readToken+"\n"+nextReadToken+"\n")
	hup(taken)
	check(0, "this node n1", remotely(readToken, "status")...)
	check(0, "this node n1", remotely(nextReadToken, "status")...)
	writeFile(t, at("readers"), nextReadToken+"\n")
	hup(taken)
	check(1, "does not accept the first token in", remotely(readToken, "status")...)
	check(0, "this node n1", remotely(nextReadToken, "status")...)
	writeFile(t, at("readers"), "short\n")
	hup("keeping the current one")
	check(0, "this node n1", remotely(nextReadToken, "status")...)
	check(0, "this node n1", "status", "--data-dir", data)
}

// A command presents its client certificate to a node that requires one. If the certificate is missing or
// rejected, the error names the flags to use.
func TestClientCertificate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	writeSelfSignedCert(t, at("node.crt"), at("node.key"), "127.0.0.1")
	writeSelfSignedCert(t, at("mine.crt"), at("mine.key"), "somebody")
	writeSelfSignedCert(t, at("other.crt"), at("other.key"), "somebody")
	served, err := certificate.Open(certificate.Files{Cert: at("node.crt"), Key: at("node.key"), ClientCA: at("mine.crt")}, nil, func(string) error { return nil }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	n := startNodeTLS(t, served.TLS(), "lsn1-a", tableStatus())
	const advice = "pass --http-client-cert and --http-client-key"
	for _, tt := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"--http-client-cert", at("mine.crt"), "--http-client-key", at("mine.key")}, 0, "this node n1"},
		{nil, 1, advice},
		{[]string{"--http-client-cert", at("other.crt"), "--http-client-key", at("other.key")}, 1, advice},
		{[]string{"--http-client-cert", at("mine.crt"), "--http-client-key", at("other.key")}, 1, "private key does not match public key"},
		{[]string{"--http-client-cert", at("mine.crt")}, 2, "must be used together"},
		{[]string{"--http-client-key", at("mine.key")}, 2, "must be used together"},
	} {
		got := call(t, nil, nil, append([]string{"status", "--http", "https://" + n.address, "--http-ca", at("node.crt")}, tt.args...)...)
		if got.code != tt.code || !strings.Contains(got.out+got.err, tt.want) {
			t.Errorf("%q: %+v, want %q", tt.args, got, tt.want)
		}
	}
}

// No secret appears in logs, command output, HTTP responses, process arguments, or any file other than
// those meant to hold it.
func TestSecretsStaySecret(t *testing.T) {
	testenv.Extended(t, "waits for many commands to time out")
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	data, cert, key := at("data"), at("http.crt"), at("http.key")
	writeSelfSignedCert(t, cert, key, "127.0.0.1")
	writeFile(t, at("admins"), adminToken+"\n")
	writeFile(t, at("readers"), readToken+"\n")
	if got := call(t, nil, nil, "token", "new", "-o", at("token")); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	token, err := api.ReadToken(at("token"))
	if err != nil {
		t.Fatal(err)
	}
	if out, err := sqlite(t, at("app.db"), "CREATE TABLE t(x); INSERT INTO t VALUES(1)"); err != nil {
		t.Fatal(out, err)
	}
	const s3Secret, natsPassword = "a-secret-of-the-object-store", "a-password-of-the-broker"
	block, _ := pem.Decode([]byte(readFile(t, key)))
	secrets := map[string]string{
		"the cluster's token": token, "its end": token[len(token)-20:], "the admin token": adminToken, "the read token": readToken,
		"the store's secret": s3Secret, "the broker's password": natsPassword, "the key": strings.Split(readFile(t, key), "\n")[1], "the key's bytes": string(block.Bytes),
	}
	assertNoSecrets := func(where, text string) {
		t.Helper()
		for what, secret := range secrets {
			if strings.Contains(text, secret) {
				i := strings.Index(text, secret)
				t.Errorf("%s has %s: …%q", where, what, text[max(0, i-100):i])
			}
		}
	}
	config := writeFile(t, at("lsnode.yml"), strings.Join([]string{
		"name: n1", "data-dir: " + data, "db: [app=" + at("app.db") + "]", "listen: 127.0.0.1:0", "http: 127.0.0.1:0", "log-level: debug",
		"token-file: " + at("token"), "http-cert: " + cert, "http-key: " + key, "http-admin-token-file: " + at("admins"), "http-read-token-file: " + at("readers"),
	}, "\n")+"\n")
	run := func() (stop func()) {
		cmd, log := startProgram(t, "run", "--config", config)
		await(t, "become ready", func(context.Context) error {
			if got := call(t, nil, nil, "health", "--data-dir", data); got.code != 0 {
				return errors.New(got.err)
			}
			return nil
		})
		line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", cmd.Process.Pid))
		if err != nil {
			t.Fatal(err)
		}
		assertNoSecrets("the command line", string(line))
		got := call(t, nil, nil, "status", "--json", "--data-dir", data)
		assertNoSecrets("status", got.out)
		var st api.Status
		mustDecode(t, got.out, &st)
		if guard, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", st.Guard.PID)); err == nil {
			assertNoSecrets("the guard's command line", string(guard))
		}
		return func() {
			if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			_ = cmd.Wait() // the exit status is irrelevant here
			assertNoSecrets("the log", log.String())
		}
	}
	// Start and stop the node once, to bootstrap the cluster before the test configures an unreachable object
	// store and NATS server.
	run()()

	t.Setenv("AWS_ACCESS_KEY_ID", "somebody")
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3Secret)
	writeFile(t, config, readFile(t, config)+strings.Join([]string{
		"archive: s3://bucket/x?endpoint=http://127.0.0.1:1&region=x", "nats: nats://lsnode:" + natsPassword + "@127.0.0.1:1", "",
	}, "\n"))
	stop := run()
	for _, args := range [][]string{
		{"status"}, {"health"}, {"history"}, {"sync", "app", "--timeout", "1s"}, {"wait", "app", "lsb1-x"}, {"verify", "app"}, {"pause"}, {"resume"},
		{"snapshot", "app", "--timeout", "1s"}, {"switchover", "--timeout", "1s"}, {"remove", "n7"}, {"reseed", "n7"}, {"accept"}, {"register", "more=/nowhere"}, {"unregister", "nosuch"},
		{"rollback", "app", "--timestamp", "1s", "--yes", "--timeout", "2s"}, {"quarantine", "list"}, {"drill", "--kill", "--yes"},
	} {
		got := call(t, nil, nil, append(args, "--data-dir", data)...)
		assertNoSecrets(args[0], got.out+got.err)
		wrong := call(t, nil, nil, append(args, "--data-dir", data, "--http-token-file", at("readers"))...)
		assertNoSecrets(args[0]+" with a read token", wrong.out+wrong.err)
	}
	assertNoSecrets("config check", fmt.Sprint(call(t, nil, nil, "config", "check", config)))
	broken := writeFile(t, at("broken.yml"), strings.ReplaceAll(readFile(t, config), "nats://", ""))
	assertNoSecrets("config check of a broken file", fmt.Sprint(call(t, nil, nil, "config", "check", broken)))
	assertNoSecrets("archive list", fmt.Sprint(call(t, nil, nil, "archive", "list", "s3://bucket/x?endpoint=http://127.0.0.1:1&region=x")))

	client, err := api.LocalClient(data)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/", "/livez", "/readyz", "/primary", "/replica", "/metrics", "/v1/status", "/v1/history", "/v1/overview", "/v1/events?since=0", "/nowhere"} {
		for _, auth := range []string{"", "Bearer " + token, "Bearer " + readToken} {
			assertNoSecrets(path, fetch(t, client, path, auth))
		}
	}
	stop()

	// Files meant for secrets must be private, and no other file may contain a secret.
	own := map[string]bool{at("token"): true, at("admins"): true, at("readers"): true, key: true, config: true, broken: true, filepath.Join(data, "cluster.token"): true}
	checked := 0
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		if own[path] {
			if info.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s holds a secret and has mode %s", path, info.Mode())
			}
			return nil
		}
		checked++
		assertNoSecrets(path, readFile(t, path))
		return nil
	})
	if err != nil || checked < 5 {
		t.Errorf("looked at %d files, %v", checked, err)
	}
}

// A cluster token or NATS password on the command line causes a warning that does not repeat the secret.
func TestSecretsOnTheCommandLine(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	a := &app{ctx: t.Context(), out: &log, err: &log, settings: &settings{}}
	for _, tt := range []struct {
		args []string
		want int
	}{
		{[]string{"run", "--token", "lsn1-x", "--nats", "nats://u:p@h:1"}, 2},
		{[]string{"run", "--token=lsn1-x", "--nats=nats://u:p@h:1"}, 2},
		{[]string{"run", "--token-file", "x", "--nats=nats://h:1"}, 0},
		{[]string{"run", "--nats-ca", "/srv/ca@home.pem"}, 0},
		{[]string{"run", "--nats=nats://h:1", "--archive=sftp://u@h/x"}, 0},
	} {
		a.args = tt.args
		got := a.secretWarnings()
		if len(got) != tt.want || strings.Contains(strings.Join(got, " "), "lsn1-x") || strings.Contains(strings.Join(got, " "), "u:p") {
			t.Errorf("%q: %q", tt.args, got)
		}
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	body, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func mustDecode(t *testing.T, text string, into any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		t.Fatal(err)
	}
}

// fetch returns the status, headers and body of a node's response. It reads an event stream for 200 ms
// only.
func fetch(t *testing.T, c *api.Client, path, authorization string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+c.Address+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	if authorization != "" {
		r.Header.Set("Authorization", authorization)
	}
	transport := &http.Transport{TLSClientConfig: c.TLS}
	defer transport.CloseIdleConnections()
	resp, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	endless := resp.Header.Get("Content-Type") == "text/event-stream"
	if endless {
		time.AfterFunc(200*time.Millisecond, cancel)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil && !endless {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	return fmt.Sprint(resp.Status, resp.Header, string(body))
}
