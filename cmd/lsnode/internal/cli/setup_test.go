package cli

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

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
	testenv.Extended(t, "is slow")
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
	_, k := parse()
	for _, flag := range k.Flags() {
		if traits.Has(flag.Name, traits.NotStored) {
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
		if flag.IsBool() && !traits.Has(flag.Name, traits.NotStored) {
			switches = append(switches, flag.Name)
		}
	}
	slices.Sort(switches)
	script, err := os.ReadFile(filepath.Join(root, "deploy", "hosts.sh"))
	if want := "switches='" + strings.Join(switches, " ") + "'\n"; err != nil || !strings.Contains(string(script), want) {
		t.Errorf("deploy/hosts.sh lacks the line %s: %v", want, err)
	}
}

func TestRepeatedCommandsWarn(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]int{
		"run --exec a --exec-primary b --exec-dir c": 0,
		"run --exec a --exec=b":                      1,
		"run --exec-primary=a --exec-primary b":      1,
	} {
		if got := repeatedCommands(strings.Fields(args)); len(got) != want {
			t.Errorf("%s: %q", args, got)
		}
	}
}

func TestAwaitConfiguresOnlyWithSettings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		flags         string
		joined, waits bool
	}{
		{"", false, true},
		{"--archive=file:///a", true, false},
		{"--env=credentials", true, false},
		{"--inherit=site.json", false, false},
		{"--archive=file:///a --node-only", true, true},
		{"--replace", false, false},
		{"--replace --adopt-archive", true, true},
		{"--replace --db=/a.db", true, false},
	} {
		a := &app{settings: &settings{environ: []string{"LSNODE_ARCHIVE=file:///b", "LSNODE_USER=app"}}}
		parsed := new(cli)
		parser, err := a.parser(parsed)
		testenv.Must(t, err)
		k, err := parser.Parse(strings.Fields("setup --await " + c.flags))
		testenv.Must(t, err)
		if got := parsed.Setup.onlyWaits(passedFlags(k), c.joined); got != c.waits {
			t.Errorf("%q, joined %t: only waits = %t, want %t", c.flags, c.joined, got, c.waits)
		}
	}
}

// The default of --proxy-sync differs from both of its values, so setup must store neither unasked.
func TestSetupStoresProxySyncOnlyIfPassed(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{"": "", "--proxy-sync": "true", "--proxy-sync=false": "false"} {
		parsed := new(cli)
		parser, err := (&app{settings: &settings{}}).parser(parsed)
		testenv.Must(t, err)
		k, err := parser.Parse(strings.Fields("setup --port 3000 " + flags))
		testenv.Must(t, err)
		given, err := parsed.Setup.explicitSettings(k)
		testenv.Must(t, err)
		got := ""
		if i := slices.IndexFunc(given, func(s systemd.Setting) bool { return s.Key == "proxy-sync" }); i >= 0 {
			got = strings.Join(given[i].Values, " ")
		}
		if got != want {
			t.Errorf("setup %s stores proxy-sync %q, want %q", flags, got, want)
		}
	}
}

// Setup compares a variable with a flag, so both must have one spelling.
func TestVariableIsSpelledLikeItsFlag(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, variable, want string }{
		{"archive-retention", "90d", "2160h0m0s"},
		{"log-bytes", "1MB", "1048576"},
		{"archive-votes", "1", "true"},
		{"archive", "file:///a,b,s3://c", "file:///a,b s3://c"},
		{"proxy", ":80=a:1, :81=b:2", ":80=a:1 :81=b:2"},
		{"exec", "serve a,b", "serve a,b"},
		{"log-bytes", "many", "many"},
		{"timeout", "5s", "5s"}, // a flag of other commands
	} {
		if got := strings.Join(parseVariable(c.name, c.variable), " "); got != c.want {
			t.Errorf("%s=%s: got %q, want %q", envName(c.name), c.variable, got, c.want)
		}
	}
}

// Setup can follow any advice of a node, and the settings page can say that it takes every setting.
func TestSetupHasEveryFlagOfANode(t *testing.T) {
	t.Parallel()
	model := parserOf(t).Model
	setupFlags := ownFlags(commandNamed(t, model, "setup"))
	for _, command := range []string{"run", "join"} {
		for _, name := range ownFlags(commandNamed(t, model, command)) {
			if !slices.Contains(setupFlags, name) {
				t.Errorf("setup lacks --%s of lsnode %s", name, command)
			}
		}
	}
}
