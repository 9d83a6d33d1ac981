//go:build linux && cgo

package setup

import (
	"os"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// expectPlain runs setup with pairs of a key and a value, checks whether the sandbox is lifted, and returns the output.
func (h *testHost) expectPlain(want bool, pairs ...string) string {
	h.t.Helper()
	out := h.configure(Request{User: h.user, Settings: set(pairs...)})
	if got := pathExists(h.root + servicePlain); got != want {
		h.t.Fatalf("after a setup with %q, the drop-in exists: %t, want %t", pairs, got, want)
	}
	if paths := h.read(servicePaths); strings.Contains(paths, "ProtectHome") == want {
		h.t.Fatalf("the sandbox is lifted: %t, but paths.conf is:\n%s", want, paths)
	}
	return out
}

func (h *testHost) expectRestart(want bool) {
	h.t.Helper()
	if got := strings.Contains(h.read(systemctlLog), "restart"); got != want {
		h.t.Errorf("setup restarted the node: %t, want %t", got, want)
	}
}

func TestSandboxIsLiftedFromTheFirstProgramToTheLast(t *testing.T) {
	h := newTestHost(t)
	h.expectPlain(false)
	original := h.read(ConfigFile)
	if out := h.expectPlain(true, "exec-primary", "work"); !strings.Contains(out, servicePlain) {
		t.Errorf("setup does not name the drop-in: %s", out)
	}
	if out := h.expectPlain(true); out != "unchanged\n" {
		t.Errorf("a repeated setup prints %q", out)
	}
	h.expectPlain(true, "exec", "serve", "exec-primary", "")
	h.expectPlain(false, "exec", "")
	h.expectPlain(true, "exec", "serve")

	h.write(ConfigFile, original, 0o644) // the README's way back
	h.expectPlain(false)
	h.expectRestart(true)
}

func TestExistingProgramKeepsItsSandboxUntilTheOperatorLiftsIt(t *testing.T) {
	h := newTestHost(t)
	h.write(ConfigFile, "exec: v1\n", 0o644)
	h.expectPlain(false)
	h.write(servicePaths, "[Service]\nProtectHome=read-only\nMemoryDenyWriteExecute=no\n", 0o644) // as released versions write it
	h.expectPlain(false)
	h.expectRestart(false)
	h.expectPlain(false, "exec", "v2", "exec-primary", "work")
	h.expectPlain(false, "exec", "", "exec-primary", "")
	h.expectPlain(false, "exec", "v3")

	h.write(servicePlain, "", 0o644)
	h.write(serviceDropIns+"/override.conf", "[Service]\nSystemCallFilter=@mount\n", 0o644)
	if out := h.expectPlain(true); !strings.Contains(out, "SystemCallFilter=@mount in override.conf allows only") {
		t.Errorf("setup does not warn of an exception that becomes a restriction: %s", out)
	}
	h.expectRestart(true)
	h.expectFile(servicePlain, 0o644, "NoNewPrivileges=no")
}

func TestDeletedDropInNeverReturns(t *testing.T) {
	h := newTestHost(t)
	h.expectPlain(true, "exec", "v1")
	testenv.Must(t, os.Remove(h.root+servicePlain))
	h.expectPlain(false)
	h.expectRestart(true)
	h.expectPlain(false, "exec", "")
	h.expectPlain(false, "exec", "v2")
}

func TestNewHostCopiesItsPeersSandbox(t *testing.T) {
	for config, want := range map[string]bool{"exec: v1\n": false, "name: n1\n": true} {
		peer := newTestHost(t)
		peer.write(ConfigFile, config, 0o644)
		peer.expectPlain(want, "exec", "v2")
		testenv.Must(t, peer.open().Export())
		added := newTestHost(t)
		added.write("/exported", peer.output.String(), 0o600)
		added.configure(Request{Inherit: added.root + "/exported", Settings: set("exec", "v2")})
		added.expectPlain(want)
	}
}

func TestStrictSandboxRejectsADirectoryWithALineBreak(t *testing.T) {
	h := newTestHost(t)
	h.write("/systemctl", "#!/bin/sh\ncase \"$*\" in *ProtectSystem*) echo strict ;; esac\n", 0o755)
	err := h.open().Configure(t.Context(), Request{User: h.user, Writable: []string{h.root + "/a\nNice=19"}})
	expectText(t, err, "has a line break")
	if pathExists(h.root + servicePaths) {
		t.Errorf("setup has written %s", servicePaths)
	}
}
