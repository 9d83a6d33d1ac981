//go:build linux

package frontends

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// certifiedNetwork is a namespace in which clusters order certificates. It is safe for concurrent use.
type certifiedNetwork struct {
	mu        sync.Mutex
	hostsFile string
	records   map[string]string
}

// enterCertifiedNetwork is like [isolate], but returns nil in the first run. In the second run, it starts the DNS server and
// the application, and replaces /etc/hosts.
func enterCertifiedNetwork(t *testing.T, tools ...string) *certifiedNetwork {
	t.Helper()
	if os.Getenv("LSNODE_ISOLATED") == "" {
		testenv.Extended(t, "starts other programs")
		path, err := testcluster.Build(t.Context(), filepath.Join("..", ".."))
		testenv.Must(t, err)
		t.Setenv("LSNODE_BIN", path)
	}
	if !isolate(t, append(tools, "pebble", "pebble-challtestsrv", "sqlite3", "mount", "promtool")...) {
		return nil
	}
	preparePebble(t)
	startApplication(t)
	n := &certifiedNetwork{hostsFile: write(t, t.TempDir(), "hosts", "127.0.0.1 localhost\n"), records: map[string]string{}}
	run(t, "mount", "--bind", n.hostsFile, "/etc/hosts")
	return n
}

// resolve points a name at an address, for the nodes and for the authorities. An empty address removes the record.
func (n *certifiedNetwork) resolve(t *testing.T, name, address string) {
	t.Helper()
	setPublicAddress(t, name, address)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.records[name] = address
	text := "127.0.0.1 localhost\n"
	for _, name := range slices.Sorted(maps.Keys(n.records)) {
		text += n.records[name] + " " + name + "\n"
	}
	testenv.Must(t, os.WriteFile(n.hostsFile, []byte(text), 0o600))
}

// certifiedSite is a cluster with its own authority. Its host i has the address 127.NUMBER.0.i.
type certifiedSite struct {
	*recordingAuthority
	t      *testing.T
	number int
	name   string
	dir    string
	nodes  []*testcluster.Node
}

func newCertifiedSite(t *testing.T, number int, lifetime time.Duration, behavior authorityBehavior) *certifiedSite {
	s := &certifiedSite{t: t, number: number, name: fmt.Sprintf("site%d.example.test", number), dir: t.TempDir(),
		recordingAuthority: startRecordingAuthority(t, number, lifetime, behavior)}
	t.Cleanup(func() {
		for _, n := range s.nodes {
			if n.Crash(); t.Failed() {
				t.Logf("---- %s\n%s", n.Name, n.LogTail(5<<10))
			}
		}
	})
	return s
}

// https returns the flags that set the names, with this site's authority.
func (s *certifiedSite) https(names ...string) []string {
	return []string{"--https", strings.Join(names, ","), "--https-acme", s.url}
}

func addressOf(n *testcluster.Node) string { return strings.TrimSuffix(n.Listen, ":7400") }

// configure returns a further host that joins the peer, or starts a cluster if that is nil.
func (s *certifiedSite) configure(peer *testcluster.Node, flags ...string) *testcluster.Node {
	name, address := fmt.Sprint("n", len(s.nodes)+1), fmt.Sprintf("127.%d.0.%d", s.number, len(s.nodes)+1)
	dir := filepath.Join(s.dir, name)
	testenv.Must(s.t, os.MkdirAll(dir, 0o755))
	c := testcluster.NodeConfig{Name: name, Binary: os.Getenv("LSNODE_BIN"), DataDir: dir + "/data", LogFile: dir + "/log",
		Listen: address + ":7400", HTTP: address + ":7481", Args: []string{"--timing", "wan"}}
	if !slices.Contains(flags, "--witness") {
		c.Databases = []string{"app=" + dir + "/app.db"}
		c.Args = append(c.Args, "--proxy", address+":80="+applicationAddress)
	}
	if c.Args = append(c.Args, flags...); peer != nil {
		c.Peers, c.TokenFile = []string{peer.Listen}, filepath.Join(peer.DataDir, api.TokenFile)
	}
	if len(s.nodes) == 0 {
		run(s.t, "sqlite3", dir+"/app.db", "CREATE TABLE t(v)")
	}
	s.nodes = append(s.nodes, testcluster.NewNode(c))
	return s.nodes[len(s.nodes)-1]
}

// add starts the result of configure.
func (s *certifiedSite) add(peer *testcluster.Node, flags ...string) *testcluster.Node {
	s.t.Helper()
	return s.start(s.configure(peer, flags...))
}

// start starts a node with further flags, and waits until it knows a primary.
func (s *certifiedSite) start(n *testcluster.Node, flags ...string) *testcluster.Node {
	s.t.Helper()
	n.Args = append(n.Args, flags...)
	testenv.Must(s.t, n.Start())
	s.await(n, "a primary", func(st api.Status) bool { return st.Primary != "" })
	return n
}

// get returns the body of a response of a node's API, or "" if there is none.
func get(n *testcluster.Node, path string) string {
	resp, err := (&http.Client{Timeout: 10 * time.Second}).Get("http://" + n.HTTP + path)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // the caller checks the content
	return string(body)
}

// await waits until a node's status meets a condition, and returns that status.
func (s *certifiedSite) await(n *testcluster.Node, what string, ok func(api.Status) bool) (st api.Status) {
	s.t.Helper()
	testenv.Eventually(s.t, what+" on "+n.Name, func() bool {
		if !n.Running() {
			s.t.Fatalf("%s has exited", n.Name)
		}
		time.Sleep(100 * time.Millisecond)
		st = api.Status{}
		return json.Unmarshal([]byte(get(n, "/v1/status")), &st) == nil && ok(st)
	}, func() any { return slices.Concat(st.Problems, st.Notices) })
	return st
}

// awaitProblem waits for a problem of HTTPS whose message has the given text.
func (s *certifiedSite) awaitProblem(n *testcluster.Node, text string) {
	s.t.Helper()
	s.await(n, "the problem "+text, func(st api.Status) bool { return findHTTPS(st.Problems, text) != nil })
}

func findHTTPS(all []api.Finding, text string) *api.Finding {
	for _, f := range all {
		if f.Code == api.CodeHTTPS && strings.Contains(f.Message, text) {
			return &f
		}
	}
	return nil
}

// awaitServed waits until all given hosts serve one valid certificate for a name, other than old, which may be nil.
func (s *certifiedSite) awaitServed(name string, old *x509.Certificate, nodes ...*testcluster.Node) (cert *x509.Certificate) {
	s.t.Helper()
	testenv.Succeeds(s.t, "a certificate for "+name, func() error {
		time.Sleep(100 * time.Millisecond)
		for i, n := range nodes {
			got, err := s.served(addressOf(n), name)
			if i == 0 {
				cert = got
			}
			if err != nil || got.Equal(old) || !got.Equal(cert) {
				return fmt.Errorf("%s serves another certificate, or none: %w", n.Name, err)
			}
		}
		return nil
	})
	return cert
}

// record returns a node's copy of the cluster's record.
func (s *certifiedSite) record(n *testcluster.Node) state.HTTPS {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(n.DataDir, "https.json"))
	testenv.Must(s.t, err)
	var stored struct{ Record state.HTTPS }
	testenv.Must(s.t, json.Unmarshal(text, &stored))
	return stored.Record
}

// keyTraces returns byte strings of which any copy of a node's keys contains at least one, in any common encoding.
func (s *certifiedSite) keyTraces(n *testcluster.Node) (traces [][]byte) {
	s.t.Helper()
	record := s.record(n)
	for _, encoded := range []state.PrivateKey{record.Account.Key, record.Certificates[0].Key} {
		key, err := x509.ParsePKCS8PrivateKey(encoded)
		testenv.Must(s.t, err)
		secret, err := key.(*ecdsa.PrivateKey).Bytes()
		testenv.Must(s.t, err)
		for _, part := range [][]byte{secret[:16], secret[16:]} { // a line break may split one of them
			traces = append(traces, part, []byte(hex.EncodeToString(part)), []byte(strings.Trim(fmt.Sprint(part), "[]")))
			for shift := range 3 {
				traces = append(traces, base64.StdEncoding.AppendEncode(nil, part[shift:][:12]), base64.URLEncoding.AppendEncode(nil, part[shift:][:12]))
			}
		}
	}
	return traces
}

func hasTrace(data []byte, traces [][]byte) bool {
	return slices.ContainsFunc(traces, func(trace []byte) bool { return bytes.Contains(data, trace) })
}

// filesWith returns the files in a tree that contain one of the traces, relative to its root.
func (s *certifiedSite) filesWith(root string, traces [][]byte) (found []string) {
	s.t.Helper()
	_ = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error { // running nodes remove files
		if err == nil && entry.Type().IsRegular() {
			if data, _ := os.ReadFile(path); hasTrace(data, traces) {
				found = append(found, strings.TrimPrefix(path, root+"/"))
			}
		}
		return nil
	})
	return found
}

// expectNoLeak searches for the keys in a node's reports and in all of the site's files, including the logs and the archive.
// Only the Raft state and each host's copy may contain them.
func (s *certifiedSite) expectNoLeak(n *testcluster.Node) {
	s.t.Helper()
	traces := s.keyTraces(n)
	reports := map[string]string{}
	for _, path := range []string{"/v1/status", "/v1/overview", "/metrics"} {
		reports[path] = get(n, path)
	}
	// These are the commands of a bug report. Some fail if there is a problem.
	for _, command := range []string{"health --cluster", "status", "status --json", "history", "history --json"} {
		args := strings.Fields(command)
		out, err := n.Run(s.t.Context(), args[0], args[1:]...)
		reports[command] = out + fmt.Sprint(err)
	}
	for source, text := range reports {
		showsName := source == "/metrics" || strings.Contains(source, "status")
		if hasTrace([]byte(text), traces) || strings.Contains(text, "PRIVATE KEY") || showsName && !strings.Contains(text, s.name) {
			s.t.Errorf("%s has a key, or lacks the name:\n%s", source, text)
		}
	}
	files := s.filesWith(s.dir, traces)
	if !slices.Contains(files, n.Name+"/data/https.json") {
		s.t.Errorf("the search misses the host's own copy; it finds only %q", files)
	}
	for _, file := range files {
		node, rest, _ := strings.Cut(file, "/data/")
		info, err := os.Stat(filepath.Join(s.dir, node, "data"))
		mayHaveKey := strings.HasPrefix(rest, "https.json") || strings.HasPrefix(rest, "raft/")
		if !mayHaveKey || err != nil || info.Mode().Perm()&0o077 != 0 {
			s.t.Errorf("%s contains a key, or is in a directory that others may enter", file)
		}
	}
}
