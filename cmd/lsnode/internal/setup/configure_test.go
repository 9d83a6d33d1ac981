//go:build linux && cgo

package setup

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestFirstSetupHidesSecretsFromOtherUsers(t *testing.T) {
	h := newTestHost(t)
	token := node.NewToken()
	h.configure(Request{User: h.user, Token: token, Environment: []string{"AWS_SECRET_ACCESS_KEY=secret"}})
	h.expectFile(EnvironmentFile, 0o600, "AWS_SECRET_ACCESS_KEY=secret")
	h.expectFile(serviceToken, 0o600, token)
	h.expectFile(ConfigFile, 0o644, serviceToken)
	h.expectFile(serviceUser, 0o644, "User="+h.user)
	h.expectFile(servicePaths, 0o644, "ProtectHome=yes")
}

func TestSetupRestartsTheNodeOnlyForAChange(t *testing.T) {
	const keeps, restarts = "daemon-reload\nenable\n", "daemon-reload\nrestart\nenable\n"
	const onlyDatabases = "lsnode copies and backs up only databases, not the application's uploads, keys or configuration"
	const wait = `to wait until the service is ready, run "lsnode setup --await"`
	h := newTestHost(t)
	for _, step := range []struct {
		request            Request
		summary, systemctl string
	}{
		{Request{User: h.user, Check: true}, "checks passed\nwould configure this host\nwould restart the node", ""},
		{Request{User: h.user}, "configured\n" + onlyDatabases + "\n" + wait, restarts},
		{Request{}, "unchanged", keeps},
		{Request{Check: true}, "checks passed\nwould change nothing\nwould restart nothing", ""},
		{Request{Check: true, Settings: set("log-bytes", "256MB"), Environment: []string{"A=secret"}},
			"checks passed\nwould change log-bytes, environment\nwould restart the node", ""},
		{Request{Settings: set("log-bytes", "256MB")}, "changed log-bytes", restarts},
		{Request{Environment: []string{"A=b"}}, "changed environment", restarts},
		{Request{Settings: set("log-bytes", "256MB"), Environment: []string{"A=b"}}, "unchanged", keeps},
	} {
		if got := h.configure(step.request); got != step.summary+"\n" {
			t.Errorf("setup prints %q, want %q", got, step.summary)
		}
		if got := h.read(systemctlLog); got != step.systemctl {
			t.Errorf("%s: systemctl ran %q, want %q", step.summary, got, step.systemctl)
		}
	}
}

func TestRestrictedConfigurationStaysRestricted(t *testing.T) {
	h := newTestHost(t)
	h.write(ConfigFile, "adopt-archive: true\n", 0o640)
	h.configure(Request{User: h.user, Settings: set("log-bytes", "256MB")})
	h.expectFile(ConfigFile, 0o640, "256MB")

	testenv.Must(t, h.open().unset("adopt-archive"))
	h.expectFile(ConfigFile, 0o640, "256MB")

	testenv.Must(t, h.open().Export())
	added := newTestHost(t)
	added.write("/exported", h.output.String(), 0o600)
	added.configure(Request{Inherit: added.root + "/exported"})
	added.expectFile(ConfigFile, 0o640, "256MB")
}

func TestSettingThatCanHoldAPasswordHidesTheConfiguration(t *testing.T) {
	for key, value := range map[string]string{
		"changes-to": "crm=https://site:hunter2@crm.example/",
		"nats":       "nats://site:hunter2@127.0.0.1:4222",
		"exec":       "server -phunter2",
		"on-promote": "curl https://chat.example/hunter2",
	} {
		t.Run(key, func(t *testing.T) {
			h := newTestHost(t)
			h.configure(Request{User: h.user, Settings: set(key, value)})
			h.expectFile(ConfigFile, 0o640, "hunter2")

			// Earlier releases left the file public.
			testenv.Must(t, os.Chmod(h.root+ConfigFile, 0o644))
			if out := h.configure(Request{}); out != "unchanged\n" {
				t.Errorf("a setup that only hides the file prints %q, want \"unchanged\"", out)
			}
			h.expectFile(ConfigFile, 0o640, "hunter2")
			if calls := h.read(systemctlLog); strings.Contains(calls, "restart") {
				t.Errorf("systemctl ran %q, want no restart", calls)
			}
		})
	}
}

func TestSetupLetsTheServiceReadItsConfiguration(t *testing.T) {
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "runs the service as other users")
	}
	h := newTestHost(t)
	h.write(ConfigFile, "name: n1\n", 0o600)
	for _, dir := range []string{"/etc", "/etc/lsnode"} {
		testenv.Must(t, os.Chmod(h.root+dir, 0o755)) // whatever the umask
	}
	users := []string{"daemon", "nobody"}
	for _, service := range users {
		if out := h.configure(Request{User: service}); !strings.Contains(out, "mode 0640") {
			t.Errorf("setup does not report the access for %s: %s", service, out)
		}
		for _, name := range users {
			account, err := systemd.FindUser(name)
			testenv.Must(t, err)
			if reads := account.CanAccess("-r", h.root+ConfigFile); reads != (name == service) {
				t.Errorf("the service runs as %s, and %s can read its configuration: %t", service, name, reads)
			}
		}
	}
	h.write(serviceDropIns+"/zz-local.conf", "[Service]\nGroup=daemon\n", 0o644)
	out := h.configure(Request{})
	member, err := systemd.FindUser("daemon")
	testenv.Must(t, err)
	if !member.CanAccess("-r", h.root+ConfigFile) || !strings.Contains(out, "group daemon and mode 0640") {
		t.Errorf("setup does not give the group of a later drop-in access, or does not report it: %s", out)
	}

	h.write(serviceDropIns+"/zz-local.conf", "[Service]\nUser=root\n", 0o644)
	testenv.Must(t, os.Chmod(h.root+ConfigFile, 0o600))
	h.configure(Request{})
	h.expectFile(ConfigFile, 0o600, "")
}

func TestSetupWarnsIfItCannotTellWhoReadsTheConfiguration(t *testing.T) {
	h := newTestHost(t)
	h.write(ConfigFile, "name: n1\n", 0o600)
	h.write(serviceDropIns+"/zz-local.conf", "[Service]\nGroup=%p\n", 0o644)
	if out := h.configure(Request{User: h.user, Settings: set("log-bytes", "256MB")}); !strings.Contains(out, "cannot look up") {
		t.Errorf("setup prints no warning: %s", out)
	}
	if out := h.configure(Request{NodeOnly: true}); out != "unchanged\n" {
		t.Errorf("a repeated setup for hosts.sh prints %q, want only \"unchanged\"", out)
	}
	h.expectFile(ConfigFile, 0o600, "256MB")
}

func TestFailedDeployRestoresTheFilesAndExposesNoSecret(t *testing.T) {
	h := newTestHost(t)
	h.write(ConfigFile, "name: n1\n", 0o640)
	testenv.Must(t, os.MkdirAll(h.root+RuntimeDir, 0o700))
	dataDir := serveStatuses(t, api.Status{Node: "n1", Primary: "n1", Application: &api.Application{}})
	h.configure(Request{User: h.user, Settings: set("data-dir", dataDir, "exec", "v1"), Environment: []string{"SECRET=old"}})

	h.cli.RestartApp = func(string, api.RestartApp) (bool, error) {
		h.expectFile(servicePrevious, 0o640, "exec: v1")
		h.expectFile(servicePreviousEnv, 0o600, "SECRET=old")
		if strings.Contains(h.read(ConfigFile), "exec: v2") {
			h.expectFile(EnvironmentUpdate, 0o600, "SECRET=new")
			return false, errors.New("v2 crashes")
		}
		return true, nil
	}
	err := h.open().Configure(t.Context(), Request{Settings: set("exec", "v2"), Environment: []string{"SECRET=new"}})
	if err == nil || !strings.Contains(err.Error(), "Restored the previous application") {
		t.Fatalf("Configure() = %v, want a failed deploy", err)
	}
	h.expectFile(ConfigFile, 0o640, "exec: v1")
	h.expectFile(EnvironmentFile, 0o600, "SECRET=old")
	if pathExists(h.root + servicePrevious) {
		t.Error("the deploy counts as unfinished")
	}
}

func TestSetupClaimsARestartOnlyIfTheApplicationRan(t *testing.T) {
	for restarted, want := range map[bool]string{true: "; restarted the application", false: drillAdvice} {
		h := newTestHost(t)
		dataDir := serveStatuses(t, api.Status{Node: "n2", Primary: "n1", Application: &api.Application{}})
		h.configure(Request{User: h.user, Settings: set("data-dir", dataDir, "exec", "v1")})
		h.cli.RestartApp = func(string, api.RestartApp) (bool, error) { return restarted, nil }
		if out := h.configure(Request{Settings: set("exec", "v2")}); !strings.Contains(out, "changed exec"+want+"\n") {
			t.Errorf("setup prints %q, want %q", out, want)
		}
	}
}

func TestSetupNamesTheDirectivesThatItOverrules(t *testing.T) {
	type files = map[string]string
	for name, c := range map[string]struct {
		dropIns files
		want    string
	}{
		"sandbox":      {files{"override.conf": "ProtectHome = no"}, "ProtectHome=yes in paths.conf overrules ProtectHome=no in override.conf"},
		"user":         {files{"override.conf": "User=site"}, "User=site in override.conf; to keep your value, pass it as --user"},
		"same value":   {files{"override.conf": "ProtectHome=true"}, ""},
		"other keys":   {files{"override.conf": "#ProtectHome=no\nProtectSystem=strict\nAfter=site.service"}, ""},
		"advice taken": {files{"override.conf": "ProtectHome=no", "zz-local.conf": "ProtectHome=no"}, ""},
		"setup's own":  {files{"paths.conf": "ProtectHome=no"}, ""},
		"no drop-in":   {files{"override.conf.bak": "ProtectHome=no"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTestHost(t)
			for file, text := range c.dropIns {
				h.write(serviceDropIns+"/"+file, "[Service]\n"+text+"\n", 0o644)
			}
			out := h.configure(Request{User: h.user, Check: true})
			if warns := strings.Contains(out, "warning"); warns != (c.want != "") || !strings.Contains(out, c.want) {
				t.Errorf("setup prints %q, want the warning %q", out, c.want)
			}
		})
	}
}

func TestHostsScriptGetsOnlyNewWarnings(t *testing.T) {
	h := newTestHost(t)
	h.write(serviceDropIns+"/override.conf", "[Service]\nProtectHome=no\n", 0o644)
	if out := h.configure(Request{User: h.user, NodeOnly: true}); !strings.Contains(out, "overrules") {
		t.Errorf("the first run prints %q, want a warning", out)
	}
	if out := h.configure(Request{NodeOnly: true}); out != "unchanged\n" {
		t.Errorf("the second run prints %q, want only its summary", out)
	}
}

func TestSkippedDatabaseIsMeantForOneStart(t *testing.T) {
	h := newTestHost(t)
	h.configure(Request{User: h.user, Settings: set("data-dir", serveStatuses(t, api.Status{Settings: &api.Settings{}}), "skip-database", "logs")})
	expectText(t, h.read(ConfigFile), "skip-database: logs")
	testenv.Must(t, h.open().Export())
	expectText(t, &h.output, "!skip-database")
	h.cli.Ready = func(context.Context, *api.Client) (string, []string, error) { return "ready", nil, nil }
	testenv.Must(t, h.open().Await(t.Context(), false))
	expectText(t, h.read(ConfigFile), "!skip-database")

	member := newMember(t, "timing: lan\n")
	member.configure(Request{Settings: set("skip-database", "logs")})
	expectText(t, member.read(ConfigFile), "!skip-database")
}
