package cli

import (
	"cmp"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/node/internal/host/systemd"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Setup adds new databases to the existing ones, and refuses to change the path of an existing one.
func TestSetupDatabases(t *testing.T) {
	t.Parallel()
	have := []string{"app=/srv/app/app.db", "/srv/log.db"}
	for _, tt := range []struct {
		want, all []string
		err       string
	}{
		{nil, have, ""},
		{[]string{"/srv/app/./app.db", "log=/srv/log.db"}, have, ""},
		{[]string{"more=/srv/more.db", "more=/srv/more.db"}, append(slices.Clone(have), "more=/srv/more.db"), ""},
		{[]string{"log=/data/log.db"}, nil, "database log is at /srv/log.db, not /data/log.db"},
		{[]string{""}, nil, "path is missing"},
	} {
		all, err := mergeDatabases(have, tt.want)
		if !slices.Equal(all, tt.all) || (err == nil) != (tt.err == "") || err != nil && !strings.Contains(err.Error(), tt.err) {
			t.Errorf("%q: %q, %v; want %q, %q", tt.want, all, err, tt.all, tt.err)
		}
	}
}

func TestSetupPorts(t *testing.T) {
	t.Parallel()
	got := expandPorts([]string{"3000", "8080=3000", "10.0.0.1:80=10.0.0.9:3000"})
	if want := []string{":80=127.0.0.1:3000", ":8080=127.0.0.1:3000", "10.0.0.1:80=10.0.0.9:3000"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// "config check" rejects a privileged proxy port unless the process is allowed to bind it.
func TestPrivilegedPort(t *testing.T) {
	t.Parallel()
	first, err := os.ReadFile("/proc/sys/net/ipv4/ip_unprivileged_port_start")
	if err != nil || strings.TrimSpace(string(first)) != "1024" {
		t.Skipf("unprivileged ports start at %s here: %v", first, err)
	}
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "needs root")
	}
	if err := exec.Command("unshare", "--user", "true").Run(); err != nil {
		testenv.Missing(t, testenv.UserNS, "needs user namespaces: %v", err)
	}
	file := writeFile(t, filepath.Join(t.TempDir(), "lsnode.yml"), "data-dir: /tmp/lsnode-none\ndb: [/tmp/lsnode-none.db]\nproxy: [\":80=127.0.0.1:3000\"]\n")
	// Run "config check" twice: as root, and in a new user namespace, where binding port 80 is not allowed.
	for _, as := range [][]string{{"env"}, {"unshare", "--user"}} {
		cmd := exec.Command(as[0], append(as[1:], os.Args[0], "config", "check", file)...)
		cmd.Env = append(os.Environ(), asProgram+"=1")
		out, err := cmd.CombinedOutput()
		if allowed := as[0] == "env"; (err == nil) != allowed || !allowed && !strings.Contains(string(out), "--proxy :80: ") || !allowed && !strings.Contains(string(out), "CAP_NET_BIND_SERVICE") {
			t.Errorf("%s: %v: %s", as[0], err, out)
		}
	}
}

// "lsnode setup" ignores none of its flags silently. It copies each flag to the node's configuration, handles
// the flag itself, or rejects it.
func TestSetupDropsNoFlag(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	a := &app{settings: new(settings)}
	parse := func(args ...string) (*cli, *kong.Context) {
		c := new(cli)
		parser, err := a.parser(c)
		if err != nil {
			t.Fatal(err)
		}
		k, _ := parser.Parse(append([]string{"setup"}, args...))
		return c, k
	}
	handled := append([]string{"version"}, setupFlags...)
	_, k := parse()
	for _, flag := range k.Flags() {
		if slices.Contains(handled, flag.Name) {
			continue
		}
		arg := "--" + flag.Name
		if !flag.IsBool() {
			arg += "=" + cmp.Or(flag.Default, flag.EnumSlice()[0], "1")
		}
		c, k := parse(arg)
		if k == nil {
			c, k = parse(arg + "s") // retry with a unit, in case the flag is a duration
		}
		if k == nil {
			t.Errorf("%s: the test has no valid value", arg)
			continue
		}
		given, err := c.Setup.explicitSettings(k)
		if err == nil && !slices.ContainsFunc(given, func(s systemd.Setting) bool { return s.Key == flag.Name }) {
			t.Errorf("%s is silently dropped", arg)
		}
		if err != nil && flag.Name != "config" {
			t.Errorf("%s: %v", arg, err)
		}
	}
}

// deploy/hosts.sh lists exactly the node flags that take no value. It needs that list to tell whether the
// word after a flag is the flag's value or a host name.
func TestSetupSwitchesInScript(t *testing.T) {
	t.Parallel()
	var switches []string
	for _, flag := range commandNamed(t, parserOf(t).Model, "setup").Flags {
		if flag.IsBool() && !slices.Contains(setupFlags, flag.Name) {
			switches = append(switches, flag.Name)
		}
	}
	slices.Sort(switches)
	script, err := os.ReadFile(filepath.Join(root, "deploy", "hosts.sh"))
	if want := "switches='" + strings.Join(switches, " ") + "'\n"; err != nil || !strings.Contains(string(script), want) {
		t.Errorf("deploy/hosts.sh lacks the line %s: %v", want, err)
	}
}

// If the object store rejects the credentials, the error of probeArchive says so and quotes the store's error
// code.
func TestSetupProbesArchive(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<Error><Code>SignatureDoesNotMatch</Code></Error>", http.StatusForbidden)
	}))
	defer server.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	_, err := probeArchive(t.Context(), "s3://bucket/app?region=r&path-style=true&endpoint="+server.URL, "")
	if err == nil || !strings.Contains(err.Error(), "rejected the credentials") || !strings.Contains(err.Error(), "SignatureDoesNotMatch") {
		t.Errorf("got %v", err)
	}
}

// Setup rejects a token that does not fit the backups in an archive, before any host is changed.
func TestSetupChecksArchiveOwner(t *testing.T) {
	t.Parallel()
	dir, token := t.TempDir(), secure.NewToken()
	url := "file://" + dir
	if err := checkOwner(t.Context(), url, token.Reveal()); err != nil {
		t.Errorf("an empty archive: %v", err)
	}
	st, err := open.Open(t.Context(), url, open.Options{})
	if err == nil {
		err = errors.Join(owner.Claim(t.Context(), st, "lost", token.ArchiveKey()),
			st.Put(t.Context(), "app/backup", store.Bytes([]byte("x")), nil))
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := probeArchive(t.Context(), url, token.Reveal()); err != nil {
		t.Errorf("the owner's token: %v", err)
	}
	if _, err := probeArchive(t.Context(), url, secure.NewToken().Reveal()); err == nil || !strings.Contains(err.Error(), "--adopt-archive") {
		t.Errorf("another token: %v", err)
	}
}

// On NFS with root_squash, the service's user can read the archive, but root cannot.
func TestSetupAcceptsArchiveThatRootCannotRead(t *testing.T) {
	t.Parallel()
	const variable, nobody = "LSNODE_TEST_ARCHIVE", 65534
	if dir := os.Getenv(variable); dir != "" {
		s := &service{app: &app{ctx: t.Context()}}
		if _, err := s.probeAs(systemd.FutureUser("app"), "file://"+dir, ""); err != nil {
			t.Fatal(err)
		}
		return
	}
	dir := t.TempDir()
	if _, err := exec.LookPath("setpriv"); err != nil || os.Getuid() != 0 || os.Chown(dir, nobody, nobody) != nil {
		t.Skip("requires root and setpriv")
	}
	if err := errors.Join(os.Chmod(dir, 0o700), os.Chmod(filepath.Dir(dir), 0o755)); err != nil {
		t.Fatal(err)
	}
	if !systemd.FutureUser("app").CanAccess("-r", dir) {
		t.Skip("other users cannot enter the temporary directory")
	}
	cmd := exec.CommandContext(t.Context(), "setpriv", "--inh-caps=-all", "--bounding-set=-dac_override,-dac_read_search",
		os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// A member tests an inherited archive when its credentials change, but not in a deploy.
func TestDeployDoesNotTestInheritedArchive(t *testing.T) {
	t.Parallel()
	const installed = "AWS_ACCESS_KEY_ID=old\n"
	for variable, want := range map[string]bool{"AWS_ACCESS_KEY_ID=new": true, "RELEASE=2": false} {
		s := &service{member: true, installedEnv: installed, environment: systemd.ReadEnvironment(installed)}
		s.environment.Set(variable)
		if got := s.affectsArchive(servicePlan{changed: []string{"exec-dir", "environment"}}); got != want {
			t.Errorf("%s: got %t", variable, got)
		}
	}
}
