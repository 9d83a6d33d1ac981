//go:build linux

package systemd

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Edit changes or adds settings and preserves everything else.
func TestEdit(t *testing.T) {
	const file = "# What the node does.\ndata-dir: /d # its own\n\n# The databases.\ndb:\n  - app=/srv/app.db\ntiming: wan\n"
	settings := []Setting{
		{Key: "db", Values: []string{"app=/srv/app.db", "more=/srv/my data/more.db"}, List: true},
		{Key: "exec", Values: []string{"exec ./serve --port ${PORT} 'a: b'"}},
		{Key: "file-mode", Values: []string{"0640"}},
		{Key: "name", Values: []string{""}},
	}
	got, err := Edit(file, settings)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"# What the node does.\n", "data-dir: /d # its own\n", "# The databases.\n", "timing: wan\n",
		"- app=/srv/app.db\n", "- more=/srv/my data/more.db\n", "$${PORT}", "file-mode: 0640\n", `name: ""`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	if again, err := Edit(got, settings); err != nil || again != got {
		t.Errorf("the second time it is %v\n%s", err, again)
	}
	for _, empty := range []string{"", "# nothing yet\n"} {
		if got, err := Edit(empty, []Setting{{Key: "timing", Values: []string{"wan"}}}); err != nil || got != empty+"timing: wan\n" {
			t.Errorf("of %q it makes %q, %v", empty, got, err)
		}
	}
	if _, err := Edit("db: [", settings); err == nil {
		t.Error("a file that is none is edited")
	}
}

// The generated systemd drop-in loosens the service's security restrictions only as far as the node's
// configuration requires.
func TestSandbox(t *testing.T) {
	for _, tt := range []struct {
		needs Needs
		want  string
	}{
		{Needs{Writes: []string{"/srv/app", "/mnt/backup", "/var/lib/lsnode"}, Strict: true}, "ProtectHome=yes\n"},
		{Needs{Writes: []string{"/srvs/app", `/o/100% "my" data`}, Strict: true}, "ProtectHome=yes\nReadWritePaths= \"-/srvs/app\" \"-/o/100%% \\\"my\\\" data\"\n"},
		{Needs{Writes: []string{"/home/app"}, Program: true}, "ProtectHome=no\nMemoryDenyWriteExecute=no\n"},
		{Needs{Extra: []string{"/var/log/my app"}, Strict: true}, "ProtectHome=yes\nReadWritePaths= \"-/var/log/my app\"\nX-Writable=\"/var/log/my app\"\n"},
		{Needs{Writes: []string{"/usr/app"}}, "ProtectHome=yes\nProtectSystem=no\n"},
		{Needs{Writes: []string{"/boot/app", "/run/user/1000"}}, "ProtectHome=no\nProtectSystem=no\n"},
		{Needs{Program: true}, "ProtectHome=read-only\nMemoryDenyWriteExecute=no\n"},
	} {
		if got := Sandbox(tt.needs); got != "[Service]\n"+tt.want || !slices.Equal(ExtraOf(got), tt.needs.Extra) {
			t.Errorf("%+v: %q, want %q", tt.needs, got, tt.want)
		}
	}
}

// EnsureDir creates a missing directory that the user can write to. CheckDir rejects a directory that the user
// cannot write to, and names its owner.
func TestFolder(t *testing.T) {
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "needs root")
	}
	nobody, err := FindUser("nobody")
	if err != nil {
		t.Fatal(err)
	}
	dir := testenv.PublicDir(t)
	if err := nobody.CheckDir(dir + "/a/b"); err != nil || nobody.CanAccess("-e", dir+"/a") {
		t.Errorf("CheckDir rejected or created a missing directory: %v", err)
	}
	defer syscall.Umask(syscall.Umask(0o077))
	for range 2 {
		if err := nobody.EnsureDir(dir + "/a/b"); err != nil || !nobody.CanAccess("-w", dir+"/a/b") || nobody.CanAccess("-w", dir+"/a") {
			t.Errorf("its own folder: %v", err)
		}
	}
	if err := nobody.CheckDir(dir); err == nil || !strings.Contains(err.Error(), "is owned by root") {
		t.Errorf("root's folder: %v", err)
	}
	if _, err := FindUser("nobody-is-called-so"); err == nil {
		t.Error("a user is found that is not there")
	}
}

func TestDropInsFollowLinks(t *testing.T) {
	link := t.TempDir() + "/link"
	if err := os.Symlink("/usr", link); err != nil {
		t.Fatal(err)
	}
	dirs := []string{link + "/my-app/.d b/", "/.x", "/usr"}
	if got := Sandbox(Needs{Writes: dirs[:1]}); !strings.Contains(got, "ProtectSystem=no") {
		t.Errorf("the link's target stays read-only:\n%s", got)
	}
	const want = `[Unit]
After=\x2ex.mount
After=usr-my\x2dapp-.d\x20b.mount
After=usr-my\x2dapp.mount
After=usr.mount
`
	if got := AfterMounts(dirs); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// The checks subject root to file permissions, unless the installed unit may bypass them.
func TestRootHasTheUnitsAccess(t *testing.T) {
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "needs root")
	}
	own, foreign := t.TempDir(), t.TempDir()
	if err := errors.Join(os.Chown(foreign, 1, 1), os.Chmod(foreign, 0o700)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", own+":"+os.Getenv("PATH"))
	for _, tt := range []struct {
		state, capabilities string
		allowed             bool
	}{{"loaded", "cap_net_bind_service", false}, {"not-found", "cap_dac_override", false}, {"loaded", "cap_dac_override", true}} {
		script := "#!/bin/sh\ncase $2 in *LoadState) echo " + tt.state + " ;; *) echo " + tt.capabilities + " ;; esac\n"
		if err := os.WriteFile(own+"/systemctl", []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
		root, err := FindUser("root")
		if err := errors.Join(err, root.CheckDir(own)); err != nil {
			t.Fatal(err)
		}
		for _, err := range []error{root.CheckDir(foreign), root.EnsureDir(foreign + "/new")} {
			if (err == nil) != tt.allowed {
				t.Errorf("%+v: %v", tt, err)
			}
		}
	}
}

// In some containers, root's capabilities are inheritable, so the bounding set does not limit them.
func TestRootCheckIgnoresInheritedCapabilities(t *testing.T) {
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "needs root")
	}
	testenv.Tool(t, "setpriv")
	out, err := exec.CommandContext(t.Context(), "setpriv", "--inh-caps=+dac_override", "--ambient-caps=+dac_override",
		os.Args[0], "-test.run=^TestRootHasTheUnitsAccess$").CombinedOutput()
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
