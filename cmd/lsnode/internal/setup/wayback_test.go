//go:build linux && cgo

package setup

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// failingHost returns a host with the given settings, whose application keeps exiting. It counts the application's restarts.
func failingHost(t *testing.T, restarts *int, pairs ...string) *testHost {
	h := newTestHost(t)
	failing := &api.Application{State: api.ApplicationFailing, Failures: maxRestarts, Error: "status 1"}
	dataDir := serveStatuses(t, api.Status{Node: "n1", Primary: "n1", Role: api.RolePrimary, Application: failing,
		Archive: api.Archive{State: api.ArchiveOff}})
	h.configure(Request{User: h.user, Settings: set(append(pairs, "data-dir", dataDir)...), Environment: []string{"SECRET=earlier-value"}})
	testenv.Must(t, os.RemoveAll(h.root+serviceBeforeExec)) // the release has worked
	h.cli.Ready = func(context.Context, *api.Client) (string, []string, error) { return "ready", nil, nil }
	check := h.cli.Check
	h.cli.Check = func(path string, environ []string) (node.Config, string, error) {
		cfg, command, err := check(path, environ)
		cfg.Name = "" // as on most hosts
		return cfg, command, err
	}
	h.cli.RestartApp = func(_ string, req api.RestartApp) (bool, error) {
		if req.Node == "" {
			t.Error("setup restarts the application on all hosts")
		}
		if *restarts == 0 && !req.AfterFailure {
			t.Error("the node does not learn that the release has failed")
		}
		*restarts++
		return true, nil
	}
	return h
}

func TestWayBackFromAFailedDeploy(t *testing.T) {
	for name, c := range map[string]struct {
		facts failedDeploy
		want  wayBack
	}{
		"in place":                        {failedDeploy{inPlace: true, broken: true}, restoreApplication},
		"in place, timeout":               {failedDeploy{inPlace: true}, restoreApplication},
		"in place, second command":        {failedDeploy{inPlace: true, neverWorked: true, mayNotFit: true}, restoreApplication},
		"broken":                          {failedDeploy{broken: true}, restoreApplication},
		"node exits":                      {failedDeploy{broken: true, nodeExits: true}, restoreNode},
		"timeout":                         {failedDeploy{}, advisePrevious},
		"other database":                  {failedDeploy{broken: true, mayNotFit: true}, advisePrevious},
		"other database, node exits":      {failedDeploy{broken: true, mayNotFit: true, nodeExits: true}, advisePrevious},
		"no command has worked":           {failedDeploy{broken: true, neverWorked: true}, adviseNoExec},
		"no command has worked, timeout":  {failedDeploy{neverWorked: true, mayNotFit: true}, adviseNoExec},
		"new role":                        {failedDeploy{broken: true, roleMayExplain: true}, restoreApplication},
		"new role, nothing to compare":    {failedDeploy{broken: true, roleMayExplain: true, neverWorked: true}, warnUnverified},
		"new role, comparison impossible": {failedDeploy{broken: true, roleMayExplain: true, mayNotFit: true}, warnUnverified},
	} {
		if got := chooseWayBack(c.facts); got != c.want {
			t.Errorf("%s: way back %d, want %d", name, got, c.want)
		}
	}
}

func TestFailedReleaseIsRestoredButTheNodesSettingsStay(t *testing.T) {
	var restarts int
	h := failingHost(t, &restarts, "exec", "start ${SECRET}", "log-bytes", "128MB")
	err := h.open().Configure(t.Context(), Request{Await: true, Settings: set("exec", "v2", "exec-health", "/up", "log-bytes", "256MB")})
	expectText(t, err, "keeps failing", "Restored the previous exec, exec-health on this host", "have stayed: log-bytes.")
	expectText(t, h.read(ConfigFile), "exec: start $${SECRET}", "256MB", "!exec-health", "!128MB")
	if restarts != 1 || pathExists(h.root+servicePrevious) {
		t.Errorf("%d restarts of the application; unfinished: %t", restarts, pathExists(h.root+servicePrevious))
	}
}

func TestStandbyIsReadyAlthoughItsWebServerHasNoApplication(t *testing.T) {
	var status atomic.Int32
	webServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	defer webServer.Close()
	for state, wantReady := range map[api.ApplicationState]bool{api.ApplicationStopped: true, api.ApplicationRunning: false} {
		h := newTestHost(t)
		dataDir := serveStatuses(t, api.Status{Node: "n1", Primary: "n2", Role: api.RoleFollower, Settings: &api.Settings{},
			Application: &api.Application{State: state}, Archive: api.Archive{State: api.ArchiveOff}})
		h.configure(Request{User: h.user, Settings: set("exec", "v1", "data-dir", dataDir)})
		check := h.cli.Check
		h.cli.Check = func(path string, environ []string) (node.Config, string, error) {
			cfg, command, err := check(path, environ)
			cfg.ExecOn, cfg.ExecHealth = node.ExecPrimary, webServer.URL
			return cfg, command, err
		}
		status.Store(http.StatusOK)
		ctx, expire := context.WithCancel(t.Context())
		checks := 0
		h.cli.Ready = func(context.Context, *api.Client) (string, []string, error) {
			status.Store(http.StatusBadGateway) // the node has restarted
			if checks++; checks > 1 {
				expire()
			}
			return "ready", nil, nil
		}
		err := h.open().Configure(ctx, Request{Await: true, Settings: set("exec", "v2", "log-bytes", "256MB")})
		if expire(); (err == nil) != wantReady {
			t.Errorf("with a %s application: %v", state, err)
		}
	}
}

func TestFailedReleaseIsRestoredIfTheNodeExitsWithIt(t *testing.T) {
	for cause, wantRestored := range map[error]bool{&child.Ended{Status: 1}: true, errors.New("listen: address already in use"): false} {
		h := newTestHost(t)
		dataDir := serveStatuses(t, api.Status{Node: "n1", Primary: "n1", Role: api.RolePrimary, Settings: &api.Settings{},
			Application: &api.Application{State: api.ApplicationRunning}, Archive: api.Archive{State: api.ArchiveOff}})
		h.configure(Request{User: h.user, Settings: set("exec", "v1", "exec-supervise", "false", "data-dir", dataDir)})
		h.write("/journalctl", "#!/bin/sh\necho 'lsnode: run node n1: "+cause.Error()+"'\n", 0o755)
		h.write("/systemctl", `#!/bin/sh
			case $* in *ActiveState*) echo active ;; *NRestarts*) cat "$0.exits" ;; restart*) grep exec: "${0%/*}`+ConfigFile+`" >>"$0.starts" ;; esac`, 0o755)
		h.write("/systemctl.exits", "0", 0o644)
		h.cli.Ready = func(context.Context, *api.Client) (string, []string, error) {
			if strings.Contains(h.read(ConfigFile), "exec: v1") {
				return "ready", nil, nil
			}
			h.write("/systemctl.exits", strconv.Itoa(maxRestarts), 0o644)
			return "", nil, errors.New("connection refused")
		}
		err := h.open().Configure(t.Context(), Request{Await: true, Settings: set("exec", "v2", "log-bytes", "256MB")})
		if wantRestored {
			expectText(t, err, cause.Error(), "Restored the previous exec on this host", "have stayed: log-bytes.")
			expectText(t, h.read("/systemctl.starts"), "exec: v2\nexec: v1")
		} else {
			expectText(t, err, cause.Error(), "lsnode setup --exec v1 --await")
			expectText(t, h.read("/systemctl.starts"), "!exec: v1")
		}
	}
}

// The restart makes the host a follower, on which a page that writes fails with any release.
func TestFormerPrimaryKeepsAReleaseThatFailsOnlyLikeThePreviousOne(t *testing.T) {
	for name, c := range map[string]struct {
		role           api.Role // after the restart
		previousStatus int32    // in that role
		variables      []string
		want           string
		wantErr        error
	}{
		"page writes":            {api.RoleFollower, http.StatusInternalServerError, nil, "exec: v2", errPageNeedsPrimary},
		"comparison impossible":  {api.RoleFollower, http.StatusOK, []string{"SECRET=later"}, "exec: v2", errPageNeedsPrimary},
		"crashing release":       {api.RoleFollower, http.StatusInternalServerError, nil, "exec: v1", errApplicationFailing},
		"broken release":         {api.RoleFollower, http.StatusOK, nil, "exec: v1", app.ErrServerError},
		"another setting breaks": {api.RolePrimary, http.StatusInternalServerError, nil, "exec: v1", app.ErrServerError},
	} {
		t.Run(name, func(t *testing.T) {
			var status atomic.Int32
			status.Store(http.StatusOK)
			page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
			defer page.Close()
			var restarts int
			h := failingHost(t, &restarts, "exec", "v1")
			check := h.cli.Check
			h.cli.Check = func(path string, environ []string) (node.Config, string, error) {
				cfg, command, err := check(path, environ)
				cfg.Proxies = []proxy.Route{{Listen: "127.0.0.1:0", Target: page.Listener.Addr().String()}}
				return cfg, command, err
			}
			d, err := h.open().change(t.Context(), Request{Settings: set("exec", "v2", "log-bytes", "256MB"), Environment: c.variables, Await: true})
			testenv.Must(t, err)

			h.replaceStatuses(api.Status{Node: "n1", Role: c.role})
			status.Store(c.previousStatus)
			failure := app.ErrServerError
			if c.wantErr == errApplicationFailing {
				failure = errApplicationFailing
			}
			expectText(t, d.goBack(t.Context(), failure), c.wantErr.Error())
			expectText(t, h.read(ConfigFile), c.want, "256MB")
		})
	}
}

func TestInterruptedRestoreIsCompletedByTheNextSetup(t *testing.T) {
	var restarts int
	h := failingHost(t, &restarts, "exec", "v1")
	restart := h.cli.RestartApp
	h.cli.RestartApp = func(string, api.RestartApp) (bool, error) { return false, errors.New("interrupted") }
	expectText(t, h.open().Configure(t.Context(), Request{Await: true, Settings: set("exec", "v2", "log-bytes", "256MB")}), "failed too")
	h.cli.RestartApp = restart
	expectText(t, h.configure(Request{Settings: set("exec", "v1")}), "unchanged; restarted the application")
}

func TestFailedReleaseStaysIfThePreviousOneMayNotFit(t *testing.T) {
	dir := t.TempDir()
	for name, c := range map[string]struct {
		settings, variables []string
		want                string
	}{
		"proxy":     {settings: []string{"proxy", ":80=:4000"}, want: "lsnode setup --exec v1 --proxy :80=:3000 --await"},
		"database":  {settings: []string{"db", "app=" + dir + "/new.db"}, want: "where it was: --db app=" + dir + "/old.db"},
		"variables": {variables: []string{"SECRET=later-value"}, want: "cp " + serviceEnvBeforeRelease + " " + EnvironmentFile + " && systemctl restart"},
	} {
		t.Run(name, func(t *testing.T) {
			var restarts int
			h := failingHost(t, &restarts, "exec", "v1", "proxy", ":80=:3000", "db", "app="+dir+"/old.db")
			change := Request{Await: true, Settings: set(slices.Concat(c.settings, []string{"exec", "v2"})...), Environment: c.variables}
			expectText(t, h.open().Configure(t.Context(), change), "The new release stays, because", c.want, "!-value")
			expectText(t, h.read(ConfigFile), "exec: v2")
			if c.variables != nil {
				h.expectFile(serviceEnvBeforeRelease, 0o600, "SECRET=earlier-value")
			}
			if restarts != 0 {
				t.Error("setup has restarted the application")
			}
		})
	}
}

func TestReleaseStaysAfterATimeoutOrAFirstExec(t *testing.T) {
	var restarts int
	h := failingHost(t, &restarts, "exec-primary", "worker")
	err := h.open().Configure(t.Context(), Request{Await: true, Settings: set("exec", "v1")})
	expectText(t, err, "go back to the settings without --exec", "!Restored")
	err = h.open().Configure(t.Context(), Request{Await: true, Settings: set("exec", "v2", "proxy-hold", "1m")})
	expectText(t, err, "go back to the settings without --exec", "!Restored")

	testenv.Must(t, os.Remove(h.root+serviceBeforeExec))
	ctx, expire := context.WithCancel(t.Context())
	defer expire()
	h.cli.Ready = func(context.Context, *api.Client) (string, []string, error) {
		expire()
		return "", nil, errors.New("still migrating")
	}
	err = h.open().Configure(ctx, Request{Await: true, Settings: set("exec", "v3", "proxy-hold", "2m")})
	expectText(t, err, "not ready after", "lsnode setup --exec v2 --await")
	expectText(t, h.read(ConfigFile), "exec: v3")
	if restarts != 0 {
		t.Error("setup has restarted the application")
	}
}
