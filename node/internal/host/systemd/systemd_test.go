//go:build linux

package systemd

import (
	"os"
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
		{Needs{Writes: []string{"/srv/app", "/mnt/backup", "/var/lib/lsnode"}}, "ProtectHome=yes\n"},
		{Needs{Writes: []string{"/srvs/app", `/o/100% "my" data`}}, "ProtectHome=yes\nReadWritePaths= \"-/srvs/app\" \"-/o/100%% \\\"my\\\" data\"\n"},
		{Needs{Writes: []string{"/home/app"}, Program: true}, "ProtectHome=no\nReadWritePaths= \"-/home/app\"\nMemoryDenyWriteExecute=no\n"},
		{Needs{Extra: []string{"/var/log/my app"}}, "ProtectHome=yes\nReadWritePaths= \"-/var/log/my app\"\nX-Writable=\"/var/log/my app\"\n"},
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
