//go:build linux && cgo

package setup

import (
	"fmt"
	"testing"

	declared "github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestVariableOverridesFlagWhichOverridesFile(t *testing.T) {
	t.Parallel()
	v := resolved(t, "name: file\ntiming: file\nnats: file\nexec: file\n", "LSNODE_NAME=stored\nLSNODE_NATS=\n",
		Request{Settings: set("name", "flag", "timing", "flag", "http", "flag", "exec", ""), Environment: []string{"LSNODE_HTTP=added"}})
	for key, want := range map[string]string{"name": "stored", "http": "added", "timing": "flag", "nats": "file", "exec": "", "listen": ""} {
		if got := v.settings.value(key); got != want {
			t.Errorf("%s = %q, want %q", key, got, want)
		}
	}
}

// siteInputs returns the inputs of a host that has neither files nor a root directory.
func siteInputs(t *testing.T, r Request) inputs {
	files, err := testCLI.parseSettings("name: n4\n", "OWN=1\n")
	testenv.Must(t, err)
	var live declared.Archive
	live.Recipients = []string{"age1live"}
	return inputs{installed: installation{settings: files, fresh: true}, request: r, newToken: node.NewToken(), live: liveCluster{archive: live},
		site: &siteFile{Cluster: testCluster, Token: node.NewToken(), Archive: siteArchive{Recipients: []string{"age1file"}, Votes: new(true)},
			Settings: sharedSettings{Config: "exec: old\n", Environment: []string{"LSNODE_EXEC=older", "A=b"}}}}
}

func TestResolveIsRepeatableAndLeavesItsInputs(t *testing.T) {
	t.Parallel()
	in := siteInputs(t, Request{Settings: set("exec", "new", "archive", "file:///a", "adopt-archive", "true"),
		Environment: []string{"OWN=2"}, Writable: []string{"", "/srv/media"}, NodeOnly: true})
	describe := func() string { return fmt.Sprint(in, *in.site) }
	before := describe()
	h := host{root: "/no/such/root", cli: testCLI}
	first, err := h.resolve(in)
	testenv.Must(t, err)
	second, err := h.resolve(in)
	testenv.Must(t, err)
	if fmt.Sprint(first) != fmt.Sprint(second) {
		t.Errorf("the same inputs give two views:\n%v\n%v", first, second)
	}
	if after := describe(); after != before {
		t.Errorf("resolve has changed its inputs from\n%s\nto\n%s", before, after)
	}
}

func TestJoinTakesTheRecipientsFromTheRunningCluster(t *testing.T) {
	t.Parallel()
	for want, passed := range map[string]flags{
		"age1file true": set("archive", "file:///a"),
		"age1live ":     set("archive", "file:///a", "peers", "p"),
		" ":             set("peers", "p"), // the node inherits the archive
	} {
		v, err := host{cli: testCLI}.resolve(siteInputs(t, Request{Settings: passed}))
		testenv.Must(t, err)
		if got := v.settings.value("archive-recipient") + " " + v.settings.value("archive-votes"); got != want {
			t.Errorf("%v: the recipients and the vote are %q, want %q", passed, got, want)
		}
	}
}

func TestConfigureLeavesTheServiceValueUnchanged(t *testing.T) {
	h := newTestHost(t)
	s := h.open()
	before := fmt.Sprint(s.installed)
	testenv.Must(t, s.Configure(t.Context(), Request{User: h.user, Settings: set("exec", "serve"), Environment: []string{"A=b"}}))
	if after := fmt.Sprint(s.installed); after != before {
		t.Errorf("Configure has changed the Service from\n%s\nto\n%s", before, after)
	}
}

func TestErrorHidesTheSecretsOfTheRequest(t *testing.T) {
	h := newTestHost(t)
	err := h.check(Request{User: h.user, Settings: set("exec-dir", "hunter22"), Environment: []string{"PASSWORD=hunter22"}})
	expectText(t, err, "--exec-dir [redacted] is not an absolute path")
}

func TestSetupFindsTheMemberInTheDataDirectoryOfAVariable(t *testing.T) {
	h := newMember(t, "data-dir: /unused\n")
	dataDir := h.root + DataDir
	h.write(EnvironmentFile, "LSNODE_DATA_DIR="+dataDir+"\n", 0o600)
	s := h.open()
	if !s.Joined() {
		t.Error("the host does not count as a member")
	}
	// The node stays in its directory until it restarts.
	v, err := s.resolve(inputs{installed: s.installed, request: Request{Environment: []string{"LSNODE_DATA_DIR=/next"}}})
	testenv.Must(t, err)
	if got := v.dataDir(); got != dataDir {
		t.Errorf("the data directory is %s, want %s", got, dataDir)
	}
}
