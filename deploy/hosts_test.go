package deploy

import (
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// stubCommands holds shell stubs for the commands that hosts.sh needs but a test cannot provide: the
// package manager, systemd and a running node. All other commands are real. The tests in tools/release run
// hosts.sh without stubs.
var stubCommands = map[string]string{
	"dpkg-query": "cat /etc/installed",
	"dpkg-deb":   `tar -C /mnt -c --transform 's,.*,./usr/bin/lsnode,' lsnode`,
	"dpkg":       `for file; do :; done; mkdir -p /etc/lsnode; [ -e /etc/lsnode/lsnode.yml ] || cp /mnt/lsnode.yml /etc/lsnode/; echo "installed=$(cat "$file")" >/etc/installed`,
	"systemctl":  `case $1 in show) cat /etc/state ;; stop) echo inactive >/etc/state ;; enable) echo active >/etc/state ;; esac; [ "$1" = show ] || echo "$*" >>/etc/systemctl.log`,
	"lsnode": `case "$*" in
		health*) grep -qx active /etc/state ;;
		status*) echo "{\"role\": \"follower\"}" ;;
		"setup --await"*)
			mkdir -p /var/lib/lsnode
			cp /etc/lsnode/cluster.token /var/lib/lsnode/
			echo "{\"version\": 1, \"node\": \"aaaaaaaaaaaaaaaaaaaaaaaaaa\", \"cluster\": \"bbbbbbbbbbbbbbbbbbbbbbbbbb\"}" >/var/lib/lsnode/identity.json
			echo ready ;;
		*) exec /mnt/program "$@" ;;
		esac`,
}

// hosts simulates three hosts, with their files under dir.
type hosts struct {
	t    *testing.T
	dir  string
	argv []string // hosts.sh arguments that set up the hosts
}

var names = []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}

func newHosts(t *testing.T) *hosts {
	t.Helper()
	testenv.Extended(t, "runs real nodes in namespaces")
	testenv.Tool(t, "ip", "unshare", "mount", "tar")
	probe := exec.CommandContext(t.Context(), "sh", "-c", `mkdir "$HOSTS/bin" && testdata/ssh probe "touch /etc/probe"`)
	probe.Env = append(os.Environ(), "HOSTS="+t.TempDir())
	if out, err := probe.CombinedOutput(); err != nil {
		testenv.Missing(t, testenv.UserNS, "simulate a host with namespaces and overlay mounts: %v: %s", err, out)
	}
	if _, err := os.Stat("/etc/lsnode"); err == nil {
		t.Skip("the simulated hosts would inherit this machine's /etc/lsnode")
	}
	program, err := lsnode()
	if err != nil {
		t.Fatal(err)
	}
	h := &hosts{t: t, dir: t.TempDir(), argv: []string{
		"--user", "root", "--db", "app=/home/app/my data/app.db", "--port", "3000",
		"--archive", "file:///opt/lsnode", "--proxy-always-primary=/it's/*", "root@" + names[0], names[1], names[2],
	}}
	if err := os.Mkdir(filepath.Join(h.dir, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range stubCommands {
		h.writeFile(filepath.Join("bin", name), "#!/bin/sh\n"+text+"\n", 0o755)
	}
	runTool(t, ".", "", "cp", program, filepath.Join(h.dir, "bin", "program"))
	h.writeFile("bin/lsnode.yml", read(t, filepath.Join("package", "lsnode.yml")), 0o644)
	h.writeFile("hosts.sh", read(t, "hosts.sh"), 0o644)
	h.writeFile("lsnode_1.0.0_"+runtime.GOARCH+".deb", "1.0.0", 0o644)
	return h
}

func (h *hosts) writeFile(name, text string, mode os.FileMode) {
	h.t.Helper()
	if err := os.WriteFile(filepath.Join(h.dir, name), []byte(text), mode); err != nil {
		h.t.Fatal(err)
	}
}

// run runs hosts.sh and returns its output. The first argument simulates a broken SSH connection. "-N" fails
// the Nth SSH call before its command runs, "+N" fails it after the command has run, and "" fails no call.
func (h *hosts) run(lost string, argv ...string) (output string, err error) {
	h.t.Helper()
	ssh, err := filepath.Abs(filepath.Join("testdata", "ssh"))
	if err != nil {
		h.t.Fatal(err)
	}
	h.writeFile("calls", "", 0o644)
	cmd := exec.CommandContext(h.t.Context(), "sh", append([]string{"hosts.sh"}, argv...)...)
	cmd.Dir, cmd.Env = h.dir, append(os.Environ(), "SSH="+ssh, "HOSTS="+h.dir, "LOST="+lost)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (h *hosts) mustRun(argv ...string) string {
	h.t.Helper()
	output, err := h.run("", argv...)
	if err != nil {
		h.t.Fatalf("hosts.sh %q: %v:\n%s", argv, err, output)
	}
	return output
}

// files returns the contents of a host's configuration and state files, by path under /etc.
func (h *hosts) files(host string) map[string]string {
	h.t.Helper()
	all := map[string]string{}
	etc := os.DirFS(filepath.Join(h.dir, host, "etc"))
	for _, name := range []string{"lsnode/lsnode.yml", "lsnode/environment", "lsnode/cluster.token", "systemd/system/lsnode.service.d/paths.conf", "systemd/system/lsnode.service.d/user.conf", "installed", "state"} {
		text, err := etc.Open(name)
		if err != nil {
			h.t.Errorf("%s: %v", host, err)
			continue
		}
		_ = text.Close()
		all[name] = read(h.t, filepath.Join(h.dir, host, "etc", name))
	}
	return all
}

// stops returns how many times a host's node was stopped.
func (h *hosts) stops(host string) int {
	return strings.Count(read(h.t, filepath.Join(h.dir, host, "etc/systemctl.log")), "restart lsnode")
}

// One run of hosts.sh sets up three hosts with a shared token, a valid configuration, and a systemd sandbox
// that lets lsnode write the given paths. Running it again changes only the settings that differ.
func TestHosts(t *testing.T) {
	testenv.Extended(t, "runs the script many times")
	t.Parallel()
	h := newHosts(t)
	// A prerelease has a tilde in its version, but not in its file name.
	testenv.Must(t, os.Remove(filepath.Join(h.dir, "lsnode_1.0.0_"+runtime.GOARCH+".deb")))
	h.writeFile("lsnode_1.0.0.rc.1_"+runtime.GOARCH+".deb", "1.0.0~rc.1", 0o644)
	h.mustRun(h.argv...)
	first := h.files(names[0])
	if token := first["lsnode/cluster.token"]; !strings.HasPrefix(token, "lsn1-") {
		t.Errorf("the token is %q", token)
	}
	for _, host := range names {
		files := h.files(host)
		files["lsnode/lsnode.yml"] = strings.Replace(files["lsnode/lsnode.yml"], "advertise: "+host, "advertise: "+names[0], 1)
		if !maps.Equal(files, first) {
			t.Errorf("%s has other files than the first host: %q", host, files)
		}
	}
	for file, all := range map[string][]string{
		"lsnode/lsnode.yml":                          {"- app=/home/app/my data/app.db\n", "- :80=127.0.0.1:3000\n", "- file:///opt/lsnode\n", "- /it's/*\n", "bootstrap-expect: 3\n", "- 10.0.0.3:7400\n"},
		"lsnode/environment":                         {"COMMAND=join"},
		"systemd/system/lsnode.service.d/paths.conf": {"ProtectHome=no\n"},
		"systemd/system/lsnode.service.d/user.conf":  {"User=root\n"},
	} {
		for _, want := range all {
			if !strings.Contains(first[file], want) {
				t.Errorf("no %q in %s:\n%s", want, file, first[file])
			}
		}
	}
	h.verifyUnit(first)

	if output := h.mustRun(h.argv...); strings.Count(output, ": unchanged\n") != 3 || strings.Contains(output, "installing") || h.stops(names[1]) != 0 {
		t.Errorf("the second time %s was stopped %d times, and it says\n%s", names[1], h.stops(names[1]), output)
	}
	h.mustRun("--db", "more=/opt/more/more.db", "--port", "8080=3000", names[0], names[1], names[2])
	for _, host := range names {
		files := h.files(host)
		for _, want := range []string{"/my data/app.db", "more=/opt/more/more.db", ":8080=127.0.0.1:3000", "file:///opt/lsnode"} {
			if !strings.Contains(files["lsnode/lsnode.yml"], want) {
				t.Errorf("%s: no %q in\n%s", host, want, files["lsnode/lsnode.yml"])
			}
		}
		if h.stops(host) != 1 || strings.Contains(files["lsnode/lsnode.yml"], ":80=") {
			t.Errorf("%s was stopped %d times, with\n%s", host, h.stops(host), files["lsnode/lsnode.yml"])
		}
	}
	if output, err := h.run("", "--timing=fast", names[0]); err == nil || h.stops(names[0]) != 1 {
		t.Errorf("an invalid setting: %v:\n%s", err, output)
	}
}

// hosts.sh accepts its input in many forms, such as SSH aliases, "--flag value" and a .env file with Windows
// line endings.
//
// A second run then adds a host. The existing hosts must keep their addresses, and the new host must inherit
// their settings except for --priority.
func TestHostsInput(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "runs hosts.sh several times")
	h := newHosts(t)
	h.writeFile("app.env", "\ufeff# keys\r\nexport API_KEY='hunter2 $x' # test\r\n", 0o600)
	output := h.mustRun("--user", "root", "--db", "/opt/app/app.db", "--timing", "wan", "--proxy-sync", "root@web1",
		"web2=10.1.0.2", "--port", "3000", "--env", "app.env", "--writable", "/opt/media", "--priority", "5")
	if commands := read(t, filepath.Join(h.dir, "commands")); strings.Contains(output+commands, "hunter2") ||
		strings.Contains(output+commands, "lsn1-") {
		t.Errorf("a secret is in the output or on a command line:\n%s\n%s", output, commands)
	}
	output = h.mustRun("web1", "web2", "web3")
	for i, address := range []string{"10.0.0.1", "10.1.0.2", "10.0.0.3"} {
		files := h.files(names[i])
		for file, all := range map[string][]string{
			"lsnode/lsnode.yml": {"advertise: " + address + ":7400\n", "- 10.1.0.2:7400\n", "timing: wan\n", "proxy-sync: true\n",
				"db:\n- /opt/app/app.db\n", ":80=127.0.0.1:3000"},
			"lsnode/environment":                         {`API_KEY="hunter2 \$x"` + "\n"},
			"systemd/system/lsnode.service.d/paths.conf": {`X-Writable="/opt/media"`},
			"systemd/system/lsnode.service.d/user.conf":  {"User=root\n"},
		} {
			for _, want := range all {
				if !strings.Contains(strings.ReplaceAll(files[file], "  - ", "- "), want) {
					t.Errorf("%s: no %q in %s:\n%s", names[i], want, file, files[file])
				}
			}
		}
		if strings.Contains(files["lsnode/lsnode.yml"], "priority") != (i < 2) || h.stops(names[i]) != 0 {
			t.Errorf("%s was restarted or has another host's priority:\n%s\n%s", names[i], files["lsnode/lsnode.yml"], output)
		}
		h.verifyUnit(files)
	}
}

// hosts.sh rejects invalid input and reports the cause before it installs anything, even if the problem affects
// only the last host.
func TestHostsChecksFirst(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "runs hosts.sh several times")
	h := newHosts(t)
	h.writeFile("bad.env", "A=1\nhunter2\n", 0o600)
	h.writeFile("keys.env", "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=hunter2\nAWS_EC2_METADATA_DISABLED=true\n", 0o600)
	if err := os.MkdirAll(filepath.Join(h.dir, names[1], "opt"), 0o755); err != nil {
		t.Fatal(err)
	}
	h.writeFile(names[1]+"/opt/file", "", 0o644)
	const valid = "--user root --db /opt/app/app.db web1 web2 "
	for arguments, want := range map[string]string{
		"web1 web2":                    "none of these hosts is in a cluster",
		valid + "--timing":             "--timing requires a value",
		valid + "--timing fast":        "--timing must be one of",
		valid + "--timming wan":        "--timming",
		valid + "--port 0=x=y":         "0=",
		valid + "--name a":             "would be the same on all hosts",
		valid + "--user nobody-at-all": "user nobody-at-all does not exist",
		valid + "--env bad.env":        "line 2: expected NAME=VALUE",
		valid + "--exec echo(":         "not a valid shell command",
		valid + "--db more=~/more.db":  "not an absolute path",
		valid + "--writable media":     "not an absolute path",
		valid + "--writable /opt/file": "web2: /opt/file is not a directory",
		valid + "10.0.0.1":             "two hosts have the address 10.0.0.1:7400",
		valid + "web3=192.0.2.1":       "cannot reach peer 192.0.2.1:7400",
		valid + "web3=localhost":       "loopback address",
		valid + "--env keys.env --archive s3://b/p?endpoint=http://127.0.0.1:9&region=r": "connection refused",
	} {
		output, err := h.run("", strings.Fields(arguments)...)
		if err == nil || !strings.Contains(output, want) || strings.Contains(output, "hunter2") {
			t.Errorf("%s: %v; want %q in:\n%s", arguments, err, want, output)
		}
		for _, pattern := range []string{"etc/installed", "etc/lsnode", "opt/app", "cache/*", "tmp/*"} {
			if left, _ := filepath.Glob(filepath.Join(h.dir, "10.*", pattern)); len(left) > 0 {
				t.Fatalf("%s: left %q behind", arguments, left)
			}
		}
	}
}

// Purging the Debian package removes the files that "lsnode setup" created, and keeps the administrator's own
// systemd drop-in files.
func TestPurge(t *testing.T) {
	t.Parallel()
	h := newHosts(t)
	h.mustRun("--user", "root", "--db", "/opt/app/app.db", names[0])
	etc := filepath.Join(names[0], "etc")
	h.writeFile(etc+"/systemd/system/lsnode.service.d/override.conf", "", 0o644)
	h.writeFile("calls", "", 0o644)
	for _, tt := range []struct {
		action string
		left   int
		// After the "purge" action, only the administrator's override.conf remains.
	}{{"upgrade", 7}, {"remove", 7}, {"0", 7}, {"purge", 1}} {
		runTool(t, ".", read(t, "package/postremove.sh"), "env", "HOSTS="+h.dir, "testdata/ssh", names[0], "sh -s "+tt.action)
		config, _ := filepath.Glob(filepath.Join(h.dir, etc, "lsnode/*"))
		dropIns, _ := filepath.Glob(filepath.Join(h.dir, etc, "systemd/system/lsnode.service.d/*"))
		if len(config)+len(dropIns) != tt.left {
			t.Errorf("%s left %q and %q, want %d files", tt.action, config, dropIns, tt.left)
		}
	}
}

// verifyUnit checks lsnode.service together with the systemd drop-in files (*.conf) among files. It does
// nothing if systemd-analyze is not installed.
func (h *hosts) verifyUnit(files map[string]string) {
	h.t.Helper()
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		return
	}
	unit := strings.ReplaceAll(read(h.t, "lsnode.service"), "/usr/local/bin/lsnode", "/bin/true")
	for name, text := range files {
		if strings.HasSuffix(name, ".conf") {
			unit += text
		}
	}
	h.writeFile("lsnode.service", unit, 0o644)
	out, err := exec.CommandContext(h.t.Context(), "systemd-analyze", "verify", "--man=no", filepath.Join(h.dir, "lsnode.service")).CombinedOutput()
	if err != nil || len(out) > 0 {
		h.t.Errorf("systemd says %v: %s", err, out)
	}
}

// hosts.sh can be rerun after a failed SSH call, and then gives the same result as an uninterrupted run. A call
// may fail before or after it takes effect.
//
// The test tries two random points of failure, or every point with LSNODE_LONG=1.
func TestHostsInterrupted(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "runs hosts.sh several times")
	h := newHosts(t)
	h.mustRun(h.argv...)
	calls := strings.Count(read(t, filepath.Join(h.dir, "calls")), "\n")
	seed := testenv.Seed(t)
	var lost []string
	for call := range calls {
		lost = append(lost, "-"+strconv.Itoa(call+1), "+"+strconv.Itoa(call+1))
	}
	if os.Getenv("LSNODE_LONG") != "1" {
		random := rand.New(rand.NewPCG(seed, 0))
		random.Shuffle(len(lost), func(i, j int) { lost[i], lost[j] = lost[j], lost[i] })
		lost = lost[:2]
	}
	want := h.files(names[2])
	for _, call := range lost {
		for _, host := range names {
			runTool(t, h.dir, "", "unshare", "--user", "--map-root-user", "rm", "-r", host)
		}
		// hosts.sh tolerates the failure of some SSH calls. If it exits with an error, run it again.
		if _, err := h.run(call, h.argv...); err != nil {
			h.mustRun(h.argv...)
		}
		tokens := []string{}
		for _, host := range names {
			files := h.files(host)
			tokens = append(tokens, files["lsnode/cluster.token"])
			files["lsnode/cluster.token"] = want["lsnode/cluster.token"]
			if host == names[2] && !maps.Equal(files, want) {
				t.Errorf("after call %s was lost %s has %q, not %q", call, host, files, want)
			}
		}
		if len(slices.Compact(tokens)) != 1 {
			t.Errorf("after call %s was lost the tokens are %q", call, tokens)
		}
	}
}

// A node that has not joined yet restarts with a corrected token.
func TestHostsCorrectsToken(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "runs hosts.sh several times")
	h := newHosts(t)
	h.writeFile("bin/lsnode", "#!/bin/sh\ncase \"$*\" in health* | *--await*) exit 1 ;; esac\nexec /mnt/program \"$@\"\n", 0o755)
	argv := []string{"--user", "root", "--db", "/opt/app/app.db", "--archive", "file:///opt/lsnode", "--adopt-archive", "--port", "3000", names[0]}
	if output, err := h.run("", argv...); err == nil || !strings.Contains(output, "warning: without --exec") {
		t.Fatalf("the first run: %v:\n%s", err, output)
	}
	token := secure.NewToken().Reveal()
	output, _ := h.run("", append(argv, "--token", token)...) // the node never becomes ready
	if !strings.Contains(output, "changed token") || h.stops(names[0]) != 1 || h.files(names[0])["lsnode/cluster.token"] != token+"\n" {
		t.Errorf("the node was stopped %d times:\n%s", h.stops(names[0]), output)
	}
}

// The script waits twice on each host. A failure removes --replace from the settings, and shows the other hosts' errors.
func TestHostsAwait(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "runs hosts.sh several times")
	h := newHosts(t)
	argv := []string{"--user", "root", "--db", "/opt/app/app.db", "--replace", names[0], names[1]}
	h.writeFile("bin/lsnode", "#!/bin/sh\ncase \"$*\" in *--await*) echo \"$*\" >>/etc/waits ;; esac\n"+stubCommands["lsnode"]+"\n", 0o755)
	h.mustRun(argv...)
	if got := read(t, filepath.Join(h.dir, names[1], "etc/waits")); got != "setup --await\nsetup --await\n" {
		t.Errorf("the waits are:\n%s", got)
	}

	h.writeFile("bin/lsnode", "#!/bin/sh\ncase \"$*\" in health* | *--await*) echo lsnode: not ready; exit 1 ;; esac\nexec /mnt/program \"$@\"\n", 0o755)
	h.writeFile("bin/journalctl", "#!/bin/sh\ncat /etc/journal\n", 0o755)
	h.writeFile(names[1]+"/etc/journal", `{"level":"WARN","msg":"old"}`+"\n"+`{"level":"WARN","msg":"the cause"}`+"\n"+`{"level":"INFO"}`+"\n", 0o644)
	output, err := h.run("", argv...)
	if want := names[1] + ": not ready\n" + `{"level":"WARN","msg":"the cause"}` + "\nhosts.sh: " + names[0] + ": not ready\n"; err == nil ||
		!strings.HasSuffix(output, want) {
		t.Errorf("%v:\n%s", err, output)
	}
	for _, name := range names[:2] {
		if got := read(t, filepath.Join(h.dir, name, "etc/lsnode/lsnode.yml")); strings.Contains(got, "replace: true") {
			t.Errorf("%s keeps --replace after a failure:\n%s", name, got)
		}
	}
}

// "lsnode setup --await" removes the setting "replace" once a real node is ready.
func TestAwaitRemovesReplace(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "runs hosts.sh and a node")
	h := newHosts(t)
	h.writeFile("bin/lsnode", "#!/bin/sh\ncase \"$*\" in health*) exit 1 ;; status* | *--await*) exit ;; esac\nexec /mnt/program \"$@\"\n", 0o755)
	h.mustRun("--user", "root", "--db", "/opt/app/app.db", "--replace", names[0])
	before := h.files(names[0])["lsnode/lsnode.yml"]
	runTool(t, ".", "", "env", "HOSTS="+h.dir, "testdata/ssh", names[0], `/mnt/program join --config /etc/lsnode/lsnode.yml &
		/mnt/program setup --await; status=$?; kill $!; wait; exit $status`)
	if after := h.files(names[0])["lsnode/lsnode.yml"]; after == before || after != strings.Replace(before, "replace: true\n", "", 1) {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
}
