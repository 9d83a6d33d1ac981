//go:build linux && cgo

package setup

import (
	"os"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// check runs setup with --check.
func (h *testHost) check(r Request) error {
	h.t.Helper()
	r.Check = true
	return h.open().Configure(h.t.Context(), r)
}

// shareTmp lets the service see the host's files, which are under /tmp.
func (h *testHost) shareTmp() {
	h.write(serviceDropIns+"/tmp.conf", "[Service]\nPrivateTmp=no\n", 0o644)
}

func TestUnreadableKeyFileChangesNothing(t *testing.T) {
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "runs a check as another user")
	}
	h := newTestHost(t)
	h.shareTmp()
	h.write("/key", "", 0o640)
	key := h.root + "/key"
	h.configure(Request{User: "nobody"})
	before := h.read(ConfigFile) + h.read(EnvironmentFile)
	for name, r := range map[string]Request{
		"flag":     {Settings: set("http-key", key)},
		"variable": {Environment: []string{"LSNODE_ARCHIVE_IDENTITY=" + key}},
		"sink":     {Settings: set("changes-to", "a=https://h/#secret="+key)},
		"program":  {Settings: set("exec", "serve", "exec-env-file", key)},
	} {
		expectText(t, h.open().Configure(t.Context(), r), "user nobody cannot read "+key)
		if h.read(ConfigFile)+h.read(EnvironmentFile) != before || h.read(systemctlLog) != "" {
			t.Errorf("%s: the refused setup has changed the host", name)
		}
	}

	h.configure(Request{User: "root", Settings: set("http-key", key)})
	expectText(t, h.check(Request{User: "nobody"}), "user nobody cannot read")
	h.write(serviceDropIns+"/override.conf", "[Service]\nSupplementaryGroups=daemon\n", 0o644)
	expectText(t, h.check(Request{User: "nobody"}), "user nobody cannot read")
	h.write(serviceDropIns+"/override.conf", "[Service]\nSupplementaryGroups=daemon root\n", 0o644)
	testenv.Must(t, h.check(Request{User: "nobody"}))
}

func TestRelativeKeyFileIsResolvedAsTheServiceDoes(t *testing.T) {
	h := newTestHost(t)
	h.shareTmp()
	h.write("/only-here.key", "", 0o644)
	inCallersDirectory := Request{User: h.user, Settings: set("archive-identity", "only-here.key")}
	expectText(t, h.check(inCallersDirectory), "/only-here.key does not exist", "!"+h.root)
	testenv.Must(t, h.check(Request{User: h.user, Settings: set("archive-identity", strings.TrimPrefix(h.root, "/")+"/only-here.key")}))
	if dir, err := os.Getwd(); dir != "/" {
		t.Errorf("the settings are checked in %s (%v), want /", dir, err)
	}
	h.write(serviceDropIns+"/override.conf", "[Service]\nWorkingDirectory="+h.root+"\n", 0o644)
	testenv.Must(t, h.check(inCallersDirectory))
}

func TestKeyFileThatTheSandboxHidesIsRefused(t *testing.T) {
	h := newTestHost(t)
	h.write("/key", "", 0o644)
	expectText(t, h.check(Request{User: h.user, Settings: set("nats-nkey", h.root+"/key")}), "sandbox (PrivateTmp) hides", "--nats-nkey")
	testenv.Must(t, h.check(Request{User: h.user, Settings: set("nats-nkey", h.root+"/key", "exec", "true")}))
}

func TestKeyFileThatTheNodeIgnoresIsNotChecked(t *testing.T) {
	h := newTestHost(t)
	h.write(EnvironmentFile, "LSNODE_HTTP_KEY="+h.root+ConfigFile+"\n", 0o600)
	h.shareTmp()
	for _, pairs := range []string{
		"exec-env-file /no/file", "witness true archive-identity /no/key nats-ca /no/ca", "http-key /no/overridden",
		"changes-to a=https://h/#secret=whsec_x", "changes-to a=https://h/#secret=malformed",
	} {
		if err := h.check(Request{User: h.user, Settings: set(strings.Fields(pairs)...)}); err != nil {
			t.Errorf("%s: %v", pairs, err)
		}
	}
}

func TestArchiveURLNamesKeyFilesOutsideTheHomeDirectory(t *testing.T) {
	t.Parallel()
	expectText(t, archiveKeyFiles("sftp://store/a?key=/k/ssh&known-hosts=~/hosts"), "[/k/ssh]")
}
