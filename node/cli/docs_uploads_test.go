package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// fakeSSH is a replacement for ssh that runs the command locally, with one directory per host.
const fakeSSH = `#!/bin/sh
host=$1
shift
[ -d "$ROOT/$host" ] || exit 255
exec sh -c "$(echo "$*" | sed "s|/srv/app|$ROOT/$host|g")"
`

// uploads simulates three hosts, as directories, that run the upload-syncing script from
// docs/recipes.md.
type uploads struct {
	t            *testing.T
	root, script string
}

func (u uploads) file(host, name string) string {
	return filepath.Join(u.root, host, "uploads", name)
}

// upload writes a file on a host, with a modification time the given number of minutes ago.
func (u uploads) upload(host, name, text string, minutes int) {
	u.t.Helper()
	at := time.Now().Add(-time.Duration(minutes) * time.Minute)
	if err := os.WriteFile(u.file(host, name), []byte(text), 0o600); err != nil {
		u.t.Fatal(err)
	}
	if err := os.Chtimes(u.file(host, name), at, at); err != nil {
		u.t.Fatal(err)
	}
}

// fetch runs the manual's sync script on the given hosts, one after the other.
func (u uploads) fetch(hosts ...string) {
	u.t.Helper()
	for _, host := range hosts {
		here := strings.ReplaceAll(u.script, `" /srv/app/`, `" `+filepath.Join(u.root, host)+"/")
		cmd := exec.CommandContext(u.t.Context(), "sh", "-c", here)
		cmd.Env = append(os.Environ(), "ROOT="+u.root, "RSYNC_RSH="+filepath.Join(u.root, "ssh"))
		out, _ := cmd.CombinedOutput() // the script is expected to fail while a host is down
		u.t.Logf("%s: %s", host, out)
	}
}

func (u uploads) want(name, text string, hosts ...string) {
	u.t.Helper()
	for _, host := range hosts {
		if got, err := os.ReadFile(u.file(host, name)); err != nil || string(got) != text {
			u.t.Errorf("%s has %q of %s (%v), want %q", host, got, name, err, text)
		}
	}
}

// The script in docs/recipes.md copies uploaded files between hosts, even while one host is down.
func TestPagesUploads(t *testing.T) {
	if testing.Short() {
		t.Skip("runs rsync repeatedly")
	}
	testenv.Tool(t, "rsync")
	page, err := os.ReadFile(filepath.Join(root, "docs", "recipes.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "## Copy uploads with rsync")
	_, script, _ := strings.Cut(section, "```bash\n")
	script, _, ok := strings.Cut(script, "```")
	if !ok {
		t.Fatal("the page has no script")
	}
	u := uploads{t, t.TempDir(), script}
	const one, two, three = "10.0.0.1", "10.0.0.2", "10.0.0.3"
	for _, host := range []string{one, two, three} {
		if err := os.MkdirAll(u.file(host, ""), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(u.root, "ssh"), []byte(fakeSSH), 0o755); err != nil {
		t.Fatal(err)
	}

	u.upload(one, "cat", "small", 3)
	u.fetch(one, two, three)
	u.want("cat", "small", one, two, three)
	u.upload(two, "cat", "large", 2)
	u.fetch(one, two, three)
	u.want("cat", "large", one, two, three)

	u.upload(one, "late", "only there", 1)
	dead := filepath.Join(u.root, one)
	if err := os.Rename(dead, dead+"-dead"); err != nil {
		t.Fatal(err)
	}
	u.upload(two, "dog", "new", 1)
	u.fetch(two, three)
	u.want("dog", "new", three)
	if err := os.Rename(dead+"-dead", dead); err != nil {
		t.Fatal(err)
	}
	u.fetch(one, two, three)
	u.want("dog", "new", one)
	u.want("late", "only there", two, three)
}
