package cli

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// host is a sandbox for running the manual's commands. Their absolute paths are mapped into dir.
type host struct{ dir string }

// mapPaths replaces the manual's standard paths in text with paths under h.dir.
func (h host) mapPaths(text string) string {
	return strings.NewReplacer(
		"/var/lib/lsnode", filepath.Join(h.dir, "data"),
		"/srv/app", filepath.Join(h.dir, "srv"),
		"/srv/tenants", filepath.Join(h.dir, "tenants"),
		"/mnt/backup", filepath.Join(h.dir, "backup"),
	).Replace(text)
}

// run executes a code block in bash, where "lsnode" runs the test binary. It stops at the first command
// that fails.
func (h host) run(t *testing.T, b block) (string, error) {
	t.Helper()
	testenv.Tool(t, "bash")
	const prelude = "set -euo pipefail\nlsnode() { " + asProgram + "=1 \"$TEST_PROGRAM\" \"$@\"; }\n"
	cmd := exec.CommandContext(t.Context(), "bash", "-c", prelude+h.mapPaths(strings.Join(b.lines, "\n")))
	cmd.Dir = h.dir
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	// The manual's commands omit --data-dir, because an installed host does not need it. Supply it through the
	// environment.
	cmd.Env = append(os.Environ(), "TEST_PROGRAM="+self, "LSNODE_DATA_DIR="+h.mapPaths("/var/lib/lsnode"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return string(out), err
}

// The manual's "sh" code blocks succeed against a running node that has an archive.
func TestPagesRun(t *testing.T) {
	t.Parallel()
	h := host{dir: t.TempDir()}
	if err := os.MkdirAll(filepath.Join(h.dir, "srv"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"app", "more"} {
		if out, err := sqlite(t, h.mapPaths("/srv/app/"+name+".db"), "CREATE TABLE t(x); INSERT INTO t VALUES('"+name+"')"); err != nil {
			t.Fatal(out, err)
		}
	}
	startProgram(t, shellWords(h.mapPaths("run --name n1 --data-dir /var/lib/lsnode --db app=/srv/app/app.db --archive file:///mnt/backup/lsnode"+
		" --listen 127.0.0.1:0 --http 127.0.0.1:0"))...)
	client := new(api.Client)
	await(t, "become ready", func(ctx context.Context) (err error) {
		if client.Address, err = readAddress(h.mapPaths("/var/lib/lsnode")); err != nil {
			return err
		}
		return client.Ready(ctx)
	})

	ran := 0
	for _, p := range pages(t) {
		for _, b := range p.blocks {
			if b.lang != "sh" {
				continue
			}
			// Other programs could change the host or reach the network.
			if first := b.lines[0]; !strings.HasPrefix(first, "lsnode ") && !strings.HasPrefix(first, "sqlite3 ") {
				t.Errorf(`%s, line %d: mark the block as "shell", so that this test does not run it`, p.path, b.line)
				continue
			}
			ran++
			out, err := h.run(t, b)
			// One shell example in the user manual writes copy.db and is meant to run every night. Check that
			// it also succeeds a second time.
			if strings.Contains(strings.Join(b.lines, ""), "copy.db") && err == nil {
				out, err = h.run(t, b)
			}
			if err != nil {
				t.Errorf("%s, line %d: %v", p.path, b.line, err)
			} else {
				t.Logf("%s, line %d:\n%s", p.path, b.line, out)
			}
		}
	}
	if ran < 4 {
		t.Errorf("only %d blocks were run", ran)
	}
	for _, file := range []string{"restored", "copy"} {
		if got, err := sqlite(t, h.mapPaths("/srv/app/"+file+".db"), "SELECT x FROM t"); err != nil || got != "app" {
			t.Errorf("%s.db holds %q, %v", file, got, err)
		}
	}
	// The manual's commands ran "lsnode release" on more.db. That command makes a read-only database writable
	// again, so a write must succeed.
	if got, err := sqlite(t, h.mapPaths("/srv/app/more.db"), "INSERT INTO t VALUES(1)"); err != nil {
		t.Errorf("write to more.db: %s, %v", got, err)
	}
	checkPaths(t, client.Address)
	if _, err := h.run(t, block{lines: []string{"lsnode sync nosuch --data-dir /var/lib/lsnode", "true"}}); err == nil {
		t.Error("a command that fails is taken for a good one")
	}
}

var endpoint = regexp.MustCompile(`^(?:(?:GET|POST) )?((?:/livez|/readyz|/primary|/replica|/metrics|/v1/)\S*)$`)

// checkPaths verifies that the node serves the health, metrics and /v1/ endpoints that the manual names: none
// may respond with 404. It sends only GET requests, so it changes no state.
func checkPaths(t *testing.T, address string) {
	t.Helper()
	status := func(path string) int {
		resp, err := http.Get("http://" + address + path)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close() // do not read the body: event streams never end
		return resp.StatusCode
	}
	requested := map[string]bool{}
	for _, p := range pages(t) {
		for _, span := range p.spans() {
			m := endpoint.FindStringSubmatch(span)
			if m == nil || requested[m[1]] {
				continue
			}
			requested[m[1]] = true
			if status(m[1]) == http.StatusNotFound {
				t.Errorf("%s: a node has no %s", p.path, span)
			}
		}
	}
	if len(requested) < 8 || status("/v1/nosuch") != http.StatusNotFound {
		t.Errorf("only these were asked for: %v", requested)
	}
}
