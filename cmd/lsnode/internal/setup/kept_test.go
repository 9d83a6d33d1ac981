//go:build linux && cgo

package setup

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/app/rollout"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestKeptReleaseIsNotDeployedAgain(t *testing.T) {
	kept := rollout.KeptError{Err: errors.New("the previous release keeps serving")}
	for name, c := range map[string]struct {
		failure    error
		unfinished bool // an interrupted setup has left the node with a later release than the backup's
		restarts   int
	}{
		"before the switch":         {failure: kept, restarts: 1},
		"after the switch":          {failure: errors.New("the job worker exited"), restarts: 2},
		"after an unfinished setup": {failure: kept, unfinished: true, restarts: 2},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTestHost(t)
			h.configure(Request{User: h.user, Settings: set("data-dir", t.TempDir(), "exec", "v1"), Environment: []string{"COLOR=red"}})
			testenv.Must(t, os.MkdirAll(h.root+RuntimeDir, 0o700))
			h.replaceStatuses(api.Status{Node: "n1", Primary: "n1", Application: &api.Application{State: api.ApplicationRunning}})
			if c.unfinished {
				interruptDeploy(t, h)
			}
			restarts := 0
			h.cli.RestartApp = func(string, api.RestartApp) (bool, error) {
				if restarts++; restarts == 1 {
					return false, c.failure
				}
				return true, nil
			}
			err := h.open().Configure(t.Context(), Request{Settings: set("exec", "v3"), Environment: []string{"COLOR=blue"}})
			expectText(t, err, c.failure.Error(), "Restored the previous")
			expectText(t, h.read(ConfigFile), "exec: v1")
			expectText(t, h.read(EnvironmentFile), "red", "!blue")
			expectText(t, h.read(EnvironmentUpdate), "red", "!blue")
			if restarts != c.restarts || pathExists(h.root+servicePrevious) {
				t.Errorf("%d restarts, want %d and no backup", restarts, c.restarts)
			}
		})
	}
}

// interruptDeploy leaves a deploy of v2 unfinished.
func interruptDeploy(t *testing.T, h *testHost) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	h.cli.RestartApp = func(string, api.RestartApp) (bool, error) {
		interrupt()
		return false, ctx.Err()
	}
	expectText(t, h.open().Configure(ctx, Request{Settings: set("exec", "v2")}), "the node continues the deploy")
}
