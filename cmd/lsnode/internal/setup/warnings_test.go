//go:build linux && cgo

package setup

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestCheckNamesAMissingProgram(t *testing.T) {
	h := newTestHost(t)
	h.write("/app/server", "", 0o755)
	h.write("/app/text", "", 0o644)
	h.write("/venv/unicorn", "", 0o755)
	for command, want := range map[string]string{
		"exec unicron -w 2": "starts unicron,", "./text": "starts ./text,", "systemctl": "starts systemctl,",
		"unicorn": "!warning", "./server": "!warning", "cd x && y": "!warning", "A=b y": "!warning", "exec $SERVER": "!warning",
	} {
		expectText(t, h.configure(Request{User: h.user, Check: true, Environment: []string{"PATH=" + h.root + "/venv"},
			Settings: set("exec", command, "exec-dir", h.root+"/app")}), want, "checks passed")
	}
}

// holdFiles starts a process that has the files open for writing, and returns its ID.
func holdFiles(t *testing.T, dir string, names ...string) int {
	cmd := exec.CommandContext(t.Context(), "sleep", "600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	for _, name := range names {
		f, err := os.OpenFile(dir+name, os.O_RDWR, 0)
		testenv.Must(t, err)
		defer f.Close()
		cmd.ExtraFiles = append(cmd.ExtraFiles, f)
	}
	testenv.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return cmd.Process.Pid
}

func TestAwaitNamesUnreplicatedFilesOfTheApplication(t *testing.T) {
	h := newTestHost(t)
	for _, name := range []string{"/app.db", "/queue.db", "/sessions", "/unrelated.db", "/deleted.db", "/app.db.replaced-1", "/written.db"} {
		h.write(name, "SQLite format 3\x00"+strings.Repeat("\x00", 4080), 0o600)
	}
	h.write("/server.log", strings.Repeat("x", 4096), 0o600)
	testenv.Must(t, os.Link(h.root+"/app.db", h.root+"/alias.db"))
	program := holdFiles(t, h.root, "/queue.db", "/alias.db", "/server.log", "/deleted.db", "/app.db.replaced-1")
	holdFiles(t, h.root, "/app.db", "/sessions") // an application in its own service
	holdFiles(t, h.root, "/unrelated.db")
	testenv.Must(t, os.Remove(h.root+"/deleted.db"))
	started := time.Now().Add(time.Minute) // after the other files have been written
	testenv.Must(t, os.Chtimes(h.root+"/written.db", started, started.Add(time.Second)))
	h.write(ConfigFile, "data-dir: "+serveStatuses(t, api.Status{Settings: &api.Settings{},
		Application: &api.Application{PID: program, Since: started},
		Databases:   []api.Database{{Name: "app", Path: h.root + "/app.db"}}}), 0o644)
	h.cli.Ready = func(context.Context, *api.Client) (string, []string, error) { return "ready", nil, nil }
	testenv.Must(t, h.open().Await(t.Context(), false))
	expectText(t, &h.output, "/queue.db,", "/sessions,", "/written.db,", "!app.db", "!alias", "!server.log", "!deleted", "!unrelated")

	printed := h.output.String()
	h.cli.Warned = func(text string) bool { return strings.Contains(printed, text) }
	h.output.Reset()
	testenv.Must(t, h.open().Await(t.Context(), false))
	expectText(t, &h.output, "ready", "!queue.db")
}

func TestFailedFirstExecPrintsTheWayBack(t *testing.T) {
	for _, fresh := range []bool{false, true} {
		h := newTestHost(t)
		h.write("/journalctl", "#!/bin/sh\n", 0o755)
		backups := set("data-dir", serveStatuses(t, api.Status{Settings: &api.Settings{}}), "log-bytes", "2GB")
		if !fresh {
			h.configure(Request{User: h.user, Settings: backups})
		}
		failure := errApplicationFailing
		h.cli.Ready = func(context.Context, *api.Client) (string, []string, error) { return "ready", nil, failure }
		for _, command := range []string{"typo", "another typo"} {
			h.configure(Request{User: h.user, Settings: append(set("exec", command, "proxy-sync", "true"), backups...)})
			expectText(t, h.open().Await(t.Context(), false), "cp "+serviceBeforeExec+" "+ConfigFile+" && lsnode setup\n")
			expectText(t, h.read(serviceBeforeExec), "2GB", "!typo", "!proxy")
		}
		failure = nil
		testenv.Must(t, h.open().Await(t.Context(), false))
		failure = errApplicationFailing
		expectText(t, h.open().Await(t.Context(), false), "keeps failing", "!go back")
	}
}

func TestWayBackNeverRevertsALaterSetting(t *testing.T) {
	h := newTestHost(t)
	h.configure(Request{User: h.user, Settings: set("exec", "serve")})
	h.configure(Request{Environment: []string{"A=b"}})
	expectText(t, h.open().withWayBack(errApplicationFailing, settings{}), "go back", "cp "+serviceBeforeExec+" "+ConfigFile+" ")
	h.configure(Request{Settings: set("archive-retention", "90d")})
	expectText(t, h.open().withWayBack(errApplicationFailing, settings{}), "!go back")
}

func TestSetupRefusesOnlyAListWithoutInternetFamilies(t *testing.T) {
	h := newTestHost(t)
	for _, c := range []struct{ exec, lists, want string }{
		{"true", "AF_PACKET", "neither IPv4 nor IPv6"},
		{"", "AF_PACKET", "<nil>"}, // extends the sandbox's list
		{"", ",AF_PACKET", "neither"},
		{"", "none", "neither"},
		{"", "~AF_INET AF_INET6", "neither"},
		{"true", "AF_INET6,AF_PACKET", "<nil>"},
		{"true", "AF_PACKET,", "<nil>"},
		{"true", "~AF_INET6", "<nil>"},
		{"true", "AF_PACKET \\\n AF_INET", "<nil>"},
	} {
		t.Run(c.exec+" "+c.lists, func(t *testing.T) {
			h.write(serviceDropIns+"/ip.conf", "[Service]"+strings.ReplaceAll(","+c.lists, ",", "\nRestrictAddressFamilies="), 0o644)
			expectText(t, h.open().Configure(t.Context(), Request{User: h.user, Check: true, Settings: set("exec", c.exec)}), c.want)
		})
	}
	h.write(serviceDropIns+"/ip.conf", "[Service]\nRestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK AF_PACKET", 0o644)
	expectText(t, h.expectPlain(true, "exec", "true"), "!warning")
}

func TestListsThatThePlainServiceResetsGetNoWarning(t *testing.T) {
	h := newTestHost(t)
	h.write(serviceDropIns+"/00-floating-ip.conf", "[Service]\nRestrictAddressFamilies=AF_PACKET\nSystemCallFilter=@mount\n", 0o644)
	expectText(t, h.expectPlain(true, "exec", "true"), "!warning")
}

func TestErrorBeginsWithTheStoresRegion(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	const wrong = "bucket bucket is in region eu-1, not us-1; set region=eu-1 in the URL"
	for _, c := range []struct {
		status                      int
		code, header, message, want string
	}{
		{400, "AuthorizationHeaderMalformed", "", "the region 'us-1' is wrong; expecting 'eu-1'", wrong},
		{301, "PermanentRedirect", "eu-1", "", wrong},
		{400, "AuthorizationHeaderMalformed", "us-1", "", "the archive rejected the credentials"},
		{400, "InvalidArgument", "eu-1", "", "cannot use the archive"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Amz-Bucket-Region", c.header)
			http.Error(w, "<Error><Code>"+c.code+"</Code><Message>"+c.message+"</Message></Error>", c.status)
		}))
		_, err := ProbeArchive(t.Context(), "s3://bucket/app?region=us-1&endpoint="+server.URL, "")
		server.Close()
		if !strings.HasPrefix(fmt.Sprint(err), c.want) {
			t.Errorf("%s: ProbeArchive() = %v, want the beginning %q", c.code, err, c.want)
		}
	}
}

func TestSetupNamesAVariableThatOverridesAFlag(t *testing.T) {
	h := newTestHost(t)
	h.configure(Request{User: h.user, Environment: []string{"LSNODE_NATS=nats://u:hunter2@old", "LSNODE_TIMING=wan", "LSNODE_NAME="}})
	for range 2 { // the second run changes nothing, and the flag still has no effect
		expectText(t, h.configure(Request{Settings: set("nats", "nats://new", "timing", "wan", "name", "n2")}),
			"--nats has no effect, because LSNODE_NATS in "+EnvironmentFile, "!hunter2", "!LSNODE_TIMING", "!LSNODE_NAME")
	}
	h.expectFile(EnvironmentFile, 0o600, "LSNODE_NATS=")
	if out := h.configure(Request{NodeOnly: true, Settings: set("nats", "nats://new")}); out != "unchanged\n" {
		t.Errorf("a repeated setup for hosts.sh prints %q, want only \"unchanged\"", out)
	}
	expectText(t, h.configure(Request{Settings: set("nats", "nats://new"), Environment: []string{"LSNODE_NATS=nats://new"}}), "!warning")
}

func TestFailedDeployAdvisesLeavingExecOnlyIfNoCommandHasWorked(t *testing.T) {
	for name, c := range map[string]struct {
		state    api.ApplicationState
		restored bool
		want     string
	}{
		"restored":           {api.ApplicationStarting, true, "!go back"},
		"ran before":         {api.ApplicationRunning, false, "!go back"},
		"a second bad start": {api.ApplicationFailing, false, "go back"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTestHost(t)
			dataDir := serveStatuses(t, api.Status{Node: "n1", Primary: "n1", Application: &api.Application{State: c.state}})
			h.configure(Request{User: h.user, Settings: set("data-dir", dataDir, "exec", "v1")}) // without a wait
			h.cli.RestartApp = func(string, api.RestartApp) (bool, error) {
				if c.restored && strings.Contains(h.read(ConfigFile), "exec: v1") {
					return true, nil
				}
				return false, errApplicationFailing
			}
			expectText(t, h.open().Configure(t.Context(), Request{Settings: set("exec", "v2")}), "keeps failing", c.want)
		})
	}
}

func TestSetupStoresNoDefaultForExecOn(t *testing.T) {
	h := newTestHost(t)
	h.configure(Request{User: h.user, Settings: set("exec", "true", "proxy", "127.0.0.1:0=127.0.0.1:1")})
	expectText(t, h.read(ConfigFile), "exec: ", "!exec-on")
}

func TestSetupWarnsIfAKeptExecOnCancelsTheReplicaPaths(t *testing.T) {
	const warning = "add --exec-on always"
	h := newTestHost(t)
	expectText(t, h.configure(Request{User: h.user, Settings: set("proxy-replica-paths", "/a")}), "!"+warning)
	expectText(t, h.configure(Request{Settings: set("exec-on", "primary")}), "!"+warning)
	expectText(t, h.configure(Request{Settings: set("proxy-replica-paths", "/b")}), warning)
	expectText(t, h.configure(Request{Settings: set("proxy-replica-paths", "/c", "exec-on", "always")}), "!"+warning)
}

func TestSetupWarnsIfAKeptFlagCancelsTheReplicaPaths(t *testing.T) {
	const warning = "takes precedence over --proxy-replica-paths"
	h := newTestHost(t)
	expectText(t, h.configure(Request{User: h.user, Settings: set("proxy-always-primary", "*")}), "!"+warning)
	expectText(t, h.configure(Request{Settings: set("proxy-replica-paths", "/a")}), warning)
	expectText(t, h.configure(Request{NodeOnly: true}), "!"+warning)
	expectText(t, h.configure(Request{Settings: set("proxy-always-primary", "")}), "!"+warning)
}
