//go:build linux && cgo

package setup

import (
	"context"
	"os"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestInterruptedSetupLeavesTheRestartToSystemd(t *testing.T) {
	h := newTestHost(t)
	h.configure(Request{User: h.user})
	// This restart blocks until the test opens the pipe.
	testenv.Must(t, syscall.Mkfifo(h.root+"/stopped", 0o600))
	h.write("/systemctl", `#!/bin/sh
case $* in
*ActiveState*) echo active ;;
stop*) echo stop >>"$0.log" ;;
restart*) grep log-bytes "${0%/*}`+ConfigFile+`" >>"$0.log"; cat "${0%/*}/stopped"; echo started >>"$0.log" ;;
esac
`, 0o755)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	service, result := h.open(), make(chan error, 1)
	go func() { result <- service.Configure(ctx, Request{Settings: set("log-bytes", "256MB")}) }()
	testenv.Eventually(t, "a restart with the new settings", func() bool { return h.read(systemctlLog) == "log-bytes: 256MB\n" })
	interrupt()
	expectText(t, <-result, "systemd completes the restart")
	testenv.Must(t, os.WriteFile(h.root+"/stopped", nil, 0o600))
	testenv.Eventually(t, "the start", func() bool { return h.read(systemctlLog) == "log-bytes: 256MB\nstarted\n" })
}

func TestSetupCompletesARestartThatWasNeverRequested(t *testing.T) {
	h := newTestHost(t)
	testenv.Must(t, os.MkdirAll(h.root+RuntimeDir, 0o700))
	dataDir := serveStatuses(t, api.Status{Node: "n1", Primary: "n1", Application: &api.Application{}})
	h.configure(Request{User: h.user, Settings: set("data-dir", dataDir, "exec", "v1")})
	systemctl := h.read("/systemctl")
	h.write("/systemctl", "#!/bin/sh\ncase $* in *ActiveState*) echo active ;; daemon-reload) exit 1 ;; esac\n", 0o755)
	change := Request{Settings: set("log-bytes", "256MB")}
	expectText(t, h.open().Configure(t.Context(), change), "daemon-reload")
	h.write("/systemctl", systemctl, 0o755)

	expectText(t, h.configure(Request{Check: true, Settings: set("exec", "v2")}), "would restart the node")
	expectText(t, h.configure(change), "restarted the node")
	h.expectRestart(true)
	expectText(t, h.configure(change), "unchanged\n")
	h.expectRestart(false)
}

func TestCheckNamesTheProcessThatWouldRestart(t *testing.T) {
	for state, want := range map[api.ApplicationState]string{api.ApplicationRunning: "the application", api.ApplicationStopped: "nothing"} {
		h := newTestHost(t)
		dataDir := serveStatuses(t, api.Status{Node: "n1", Primary: "n2", Application: &api.Application{State: state}})
		h.configure(Request{User: h.user, Settings: set("data-dir", dataDir, "exec", "true v1")})
		expectText(t, h.configure(Request{Check: true, Settings: set("exec", "true v2")}), "would change exec\nwould restart "+want+"\n", "!v2")
		expectText(t, h.read(ConfigFile), "true v1")

		h.write("/systemctl", "#!/bin/sh\n", 0o755)
		expectText(t, h.configure(Request{Check: true}), "would change nothing\nwould start the node\n")
	}
}

func TestDeployDuringAnElectionKeepsTheNodeRunning(t *testing.T) {
	h := newTestHost(t)
	electing := api.Status{Node: "n1", Application: &api.Application{}}
	h.configure(Request{User: h.user, Settings: set("data-dir", t.TempDir(), "exec", "v1")})
	h.replaceStatuses(electing, api.Status{Node: "n1", Primary: "n2", Application: &api.Application{}})
	h.cli.RestartApp = func(string, api.RestartApp) (bool, error) { return true, nil }
	expectText(t, h.configure(Request{Settings: set("exec", "v2")}), "restarted the application")
	h.expectRestart(false)
}
