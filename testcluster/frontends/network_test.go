//go:build linux

package frontends

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

const site = "app.example.com"

var hosts = []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}

// isolate runs the calling test again in new namespaces, and reports whether the caller is that second run. All
// processes of the second run end with it. Its network has only a loopback interface.
func isolate(t *testing.T, tools ...string) bool {
	t.Helper()
	if os.Getenv("LSNODE_ISOLATED") == t.Name() {
		run(t, "ip", "link", "set", "lo", "up")
		for _, address := range append([]string{"10.0.0.10"}, hosts...) {
			run(t, "ip", "address", "add", address+"/32", "dev", "lo")
		}
		return true
	}
	testenv.Extended(t, "starts other programs")
	t.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin")
	testenv.Tool(t, append(tools, "ip", "unshare")...)
	args, need := []string{"--net", "--pid", "--mount-proc", "--fork", "--kill-child"}, testenv.Root
	if os.Geteuid() != 0 {
		args, need = append(args, "--user", "--map-root-user"), testenv.UserNS
	}
	if out, err := exec.Command("unshare", append(args, "true")...).CombinedOutput(); err != nil {
		testenv.Missing(t, need, "create namespaces: %v: %s", err, out)
	}
	cmd := exec.Command("unshare", append(args, os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=20m")...)
	// Omit the caller's environment, which may name an HTTP proxy or other certificate authorities.
	cmd.Env = []string{"LSNODE_ISOLATED=" + t.Name(), "PATH=" + os.Getenv("PATH"), "TMPDIR=" + os.TempDir(), "LSNODE_LONG=1",
		"LSNODE_BIN=" + os.Getenv("LSNODE_BIN"), "LSNODE_SEED=" + os.Getenv("LSNODE_SEED"),
		"LSNODE_RELEASED_BIN=" + os.Getenv("LSNODE_RELEASED_BIN")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
		t.Errorf("%v\n%s", err, out)
	} else {
		t.Logf("%s", out)
	}
	return false
}

func run(t *testing.T, argv ...string) {
	t.Helper()
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", argv, err, out)
	}
}

func awaitPort(t *testing.T, address string) {
	t.Helper()
	testenv.Succeeds(t, "the check passes", func() error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// snippet returns a code block from a page of the manual, counting the blocks of one language from 0.
func snippet(t *testing.T, page, language string, number int) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", page))
	testenv.Must(t, err)
	blocks := strings.Split(string(text), "```"+language+"\n")[1:]
	if number >= len(blocks) {
		t.Fatalf("%s has only %d blocks of %s", page, len(blocks), language)
	}
	block, _, _ := strings.Cut(blocks[number], "```")
	return block
}

// replace applies pairs of old and new text. Each old text must occur.
func replace(t *testing.T, text string, pairs ...string) string {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			t.Fatalf("%q is missing from:\n%s", pairs[i], text)
		}
		text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
	}
	return text
}

func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	return filepath.Join(dir, name)
}

// serve runs a server with dir as its home until the test ends. If the test fails, its output is logged.
func serve(t *testing.T, dir string, argv ...string) {
	t.Helper()
	log, err := os.CreateTemp(dir, filepath.Base(argv[0]))
	testenv.Must(t, err)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, append(os.Environ(), "HOME="+dir), log, log
	testenv.Must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		log.Close()
		if out, err := os.ReadFile(log.Name()); err == nil && t.Failed() {
			t.Logf("---- %s\n%s", log.Name(), out[max(0, len(out)-4<<10):])
		}
	})
}

// nginx returns the command line for an nginx that has the given http block and all its files in dir.
func nginx(t *testing.T, dir, config string) []string {
	t.Helper()
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += kind + "_temp_path temp;\n"
	}
	config = fmt.Sprintf("user root; daemon off; worker_processes 1; pid nginx.pid; events {} http { access_log off;\n%s}", config)
	return []string{"nginx", "-e", "stderr", "-p", dir, "-c", write(t, dir, "nginx.conf", config)}
}

// startNginx runs nginx with the given http block, and waits until it listens on address.
func startNginx(t *testing.T, address, config string) {
	t.Helper()
	dir := t.TempDir()
	serve(t, dir, append(nginx(t, dir, config), "-g", "master_process off;")...)
	awaitPort(t, address)
}

// localCertificate writes a self-signed certificate for 127.0.0.1 and its key to dir.
func localCertificate(t *testing.T, dir string) (cert, key string) {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	der, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	testenv.Must(t, err)
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return write(t, dir, "fullchain.pem", encode("CERTIFICATE", s.Certificate().Raw)),
		write(t, dir, "privkey.pem", encode("PRIVATE KEY", der))
}

// dialing returns a transport that connects to address, whatever the URL's host is.
func dialing(address string) *http.Transport {
	return &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}}
}
