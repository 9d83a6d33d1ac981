//go:build linux && cgo

package setup

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestSetupRefusesToInterruptADeploy(t *testing.T) {
	for name, change := range map[string][]string{
		"another release":  {"exec", "v3"},
		"a node's setting": {"log-bytes", "256MB"},
	} {
		t.Run(name, func(t *testing.T) {
			h, dataDir := newTestHost(t), t.TempDir()
			h.configure(Request{User: h.user, Settings: set("data-dir", dataDir, "exec", "v2")})
			before := h.read(ConfigFile)
			ctx, expire := context.WithCancel(t.Context())
			defer expire()
			var polls atomic.Int32
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if polls.Add(1) > 1 {
					expire()
				}
				migrating := &api.Application{State: api.ApplicationRestarting, PID: 1234, Error: "connection refused"}
				_ = json.NewEncoder(w).Encode(api.Status{Node: "n1", Primary: "n1", Application: migrating})
			}))
			defer node.Close()
			testenv.Must(t, api.WriteEndpoint(dataDir, api.Endpoint{Address: node.Listener.Addr().String()}))

			expectText(t, h.open().Configure(ctx, Request{Settings: set(change...)}), "already being restarted", "kill 1234", "nothing was changed")
			if got := h.read(ConfigFile); got != before {
				t.Errorf("the configuration has changed to:\n%s", got)
			}
			h.expectRestart(false)
			expectText(t, h.configure(Request{Settings: set("exec", "v2"), NodeOnly: true}), "unchanged")
		})
	}
}

func TestSetupWaitsForADeployThatIsAboutToEnd(t *testing.T) {
	h := newTestHost(t)
	status := func(state api.ApplicationState) api.Status {
		return api.Status{Node: "n1", Primary: "n1", Application: &api.Application{State: state}}
	}
	h.configure(Request{User: h.user, Settings: set("data-dir", t.TempDir(), "exec", "v1")})
	h.replaceStatuses(status(api.ApplicationRestarting), status(api.ApplicationRunning))
	h.cli.RestartApp = func(string, api.RestartApp) (bool, error) { return true, nil }
	expectText(t, h.configure(Request{Settings: set("exec", "v2")}), "restarted the application")
}

// beginOtherDeploy stores the files of another setup's deploy from v1 to the given command. The node reports that deploy once,
// and calls end before it reports a running application.
func beginOtherDeploy(t *testing.T, command string, end func(*testHost)) *testHost {
	h, dataDir := newTestHost(t), t.TempDir()
	h.configure(Request{User: h.user, Settings: set("data-dir", dataDir, "exec", "v1")})
	previous := h.read(ConfigFile)
	h.configure(Request{Settings: set("exec", command)})
	testenv.Must(t, os.WriteFile(h.open().path(servicePrevious), []byte(previous), 0o600))
	var polls atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		application := &api.Application{State: api.ApplicationRestarting, PID: 1234, Error: "connection refused"}
		if polls.Add(1) > 1 {
			end(h)
			application = &api.Application{State: api.ApplicationRunning}
		}
		_ = json.NewEncoder(w).Encode(api.Status{Node: "n1", Primary: "n1", Application: application})
	}))
	t.Cleanup(node.Close)
	testenv.Must(t, api.WriteEndpoint(dataDir, api.Endpoint{Address: node.Listener.Addr().String()}))
	h.cli.RestartApp = func(string, api.RestartApp) (bool, error) { return true, nil }
	return h
}

func TestSetupAfterAnotherDeployNeedsTheCurrentPreviousRelease(t *testing.T) {
	finish := func(h *testHost) { _ = h.open().finishDeploy() } // a failure changes the outcome

	// If v3 failed, this setup would restore v1.
	h := beginOtherDeploy(t, "v2", finish)
	expectText(t, h.open().Configure(t.Context(), Request{Settings: set("exec", "v3")}), "another deploy has ended", "nothing was changed")
	expectText(t, h.read(ConfigFile), "exec: v2")

	h = beginOtherDeploy(t, "v1", finish)
	expectText(t, h.configure(Request{Settings: set("exec", "v3")}), "restarted the application")
}

func TestSetupAdvisesNoKillOfARestoredRelease(t *testing.T) {
	ctx, expire := context.WithCancel(t.Context())
	defer expire()
	h := beginOtherDeploy(t, "v1", func(*testHost) {
		expire()
		panic(http.ErrAbortHandler) // the node sends no response
	})
	expectText(t, h.open().Configure(ctx, Request{Settings: set("exec", "v3")}), "restoring the previous release", "!kill")
}

func TestInterruptedDeployKeepsTheReleaseThatTheNodeStarts(t *testing.T) {
	h := newTestHost(t)
	h.configure(Request{User: h.user, Settings: set("data-dir", t.TempDir(), "exec", "v1")})
	h.replaceStatuses(api.Status{Node: "n1", Primary: "n1", Application: &api.Application{State: api.ApplicationRunning}})
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	h.cli.RestartApp = func(string, api.RestartApp) (bool, error) {
		interrupt()
		return false, ctx.Err()
	}
	expectText(t, h.open().Configure(ctx, Request{Settings: set("exec", "v2")}), "the node continues the deploy", "!failed too")
	expectText(t, h.read(ConfigFile), "exec: v2")
	expectText(t, h.read(servicePrevious), "exec: v1")

	h.cli.RestartApp = func(string, api.RestartApp) (bool, error) { return true, nil }
	expectText(t, h.configure(Request{Settings: set("exec", "v2")}), "restarted the application")
}
