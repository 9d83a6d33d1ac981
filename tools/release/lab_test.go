package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

var (
	patience     = flag.Duration("servers.patience", 3*time.Minute, "how long to wait for a condition on a server")
	testedCommit = flag.String("servers.commit", "", "test the packages of this commit instead of the working tree's")
)

// The packages that a host can install.
const (
	oldestPackage   = "7c9b20a9"
	bindingPackage  = "0986a4ac" // its setup bind-mounts the databases' directories
	previousPackage = "8869f7c3"
	currentPackage  = "current"

	// sandboxingPackage is the last one whose setup leaves a new application in the sandbox.
	sandboxingPackage = "45327d38"
)

// earlierVersions holds the version number of each earlier commit's package.
var earlierVersions = map[string]string{
	oldestPackage: "v0.1.0", bindingPackage: "v0.2.0", sandboxingPackage: "v0.3.0", previousPackage: "v0.4.0",
}

// The addresses are those of the manual's examples. Host N has 10.0.0.N.
const (
	labAddress = "10.0.0.10" // the load balancer and the S3 server
	maxHosts   = 4
)

// labFiles are the files that all labs share.
type labFiles struct {
	debian    string // the hosts' root file system
	current   string // the directory of the current package
	s3Server  string
	installed string // a disk image with the current package, which saves each host the installation
}

// prepareLabs builds the shared files, or skips the test. The hosts also get the given Debian packages, whose services
// are disabled.
func prepareLabs(t *testing.T, packages ...string) labFiles {
	t.Helper()
	return prepareLabsOn(t, stableSuite, packages...)
}

// prepareLabsOn is like prepareLabs for a given release of Debian.
func prepareLabsOn(t *testing.T, suite string, packages ...string) labFiles {
	t.Helper()
	long(t)
	if _, err := exec.LookPath("systemd-nspawn"); err != nil || os.Getuid() != 0 {
		const reason = "requires root and systemd-nspawn (Debian: systemd-container)"
		if os.Getenv("LSNODE_CI") == "1" {
			t.Fatal(reason)
		}
		t.Skip(reason)
	}
	s3Server, err := output(exec.CommandContext(t.Context(), "go", "tool", "-C", filepath.Join("..", "versitygw"), "-n", "versitygw"))
	must(t, err)
	packages = append([]string{"polkitd", "haproxy", "rpm", "iputils-arping"}, packages...)
	files := labFiles{
		debian:   debianSuite(t, suite, "systemd-sysv,dbus,sqlite3,python3,curl,iproute2", packages...),
		s3Server: strings.TrimSpace(s3Server),
	}
	if *testedCommit != "" {
		files.current = packagedCommit(t, *testedCommit, "v1.0.0")
	} else {
		files.current = packaged(t, "v1.0.0")
	}
	h := newLab(t, files).newHost(1, t.TempDir())
	h.do("rm -f /etc/systemd/system/multi-user.target.wants/*.service")
	h.install(currentPackage)
	h.shutDown()
	files.installed = filepath.Join(h.dir, "disk")
	return files
}

// lab is a network for hosts, without a route to any other network.
type lab struct {
	labFiles
	t    *testing.T
	name string // of the network namespace that holds the bridge
}

// namespaces numbers this process's network namespaces.
var namespaces atomic.Int32

// newNamespace creates a network namespace for the duration of the test, and returns its name.
func newNamespace(t *testing.T) string {
	name := fmt.Sprintf("ls%d-%d", os.Getpid(), namespaces.Add(1))
	command(t, "ip", "netns", "add", name)
	t.Cleanup(func() { must(t, exec.Command("ip", "netns", "delete", name).Run()) })
	return name
}

func newLab(t *testing.T, files labFiles) *lab {
	l := &lab{labFiles: files, t: t, name: newNamespace(t)}
	l.do("ip link set lo up; ip link add lan address 02:00:00:00:00:10 up type bridge; ip address add " + labAddress + "/24 dev lan")
	return l
}

// try runs a shell script on the lab's network, outside any host.
func (l *lab) try(script string) (string, error) {
	return runScript(script, "--net=/run/netns/"+l.name)
}

// do is like try, but an error fails the test.
func (l *lab) do(script string) {
	l.t.Helper()
	_, err := l.try(script)
	must(l.t, err)
}

// serve runs a server on the lab's network until the test ends.
func (l *lab) serve(argv ...string) {
	cmd := exec.CommandContext(l.t.Context(), "setpriv",
		append([]string{"--pdeathsig", "KILL", "nsenter", "--net=/run/netns/" + l.name}, argv...)...)
	cmd.Env, cmd.Stderr = labEnvironment, l.t.Output()
	must(l.t, cmd.Start())
	l.t.Cleanup(func() { _ = cmd.Wait() })
}

// labEnvironment keeps this machine's credentials and proxy settings out of the lab.
var labEnvironment = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "AWS_EC2_METADATA_DISABLED=true"}

// runScript runs a shell script without a terminal, in the namespaces that nsenter's flags select, and returns its
// output. The script stops at its first failing command.
func runScript(script string, flags ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), *patience+2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", append(flags, "sh", "-ec", "umask 022; cd; "+script)...)
	cmd.Env, cmd.WaitDelay = labEnvironment, 10*time.Second
	out, err := cmd.CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", script, err, text)
	}
	return text, err
}

// eventually repeats a check until it passes, and fails the test if it never does.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	deadline := time.Now().Add(*patience)
	for pause := 500 * time.Millisecond; ; pause = min(2*pause, 4*time.Second) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %s: %v", *patience, err)
		}
		time.Sleep(pause)
	}
}

// host is a Debian container with systemd. It uses systemd-nspawn, because a scenario runs thousands of commands,
// and entering a namespace is much cheaper than "docker exec".
type host struct {
	lab           *lab
	number        int
	name, address string
	namespace     string // also the name of the host's port on the bridge
	dir           string
	container     *exec.Cmd // nil while the host is off
	init          string    // process ID of the host's systemd
}

// maskedUnits would only slow down each boot.
var maskedUnits = []string{"haproxy.service", "timers.target", "getty.target", "ldconfig.service", "systemd-logind.service",
	"systemd-journal-catalog-update.service", "systemd-tmpfiles-setup-dev.service", "systemd-tmpfiles-setup-dev-early.service",
	"systemd-remount-fs.service", "systemd-user-sessions.service", "dev-hugepages.mount", "sys-fs-fuse-connections.mount",
	"modprobe@.service"}

// newHost boots a new host. Its disk has Debian, and the changes in the directory image.
func (l *lab) newHost(number int, image string) *host {
	t := l.t
	h := &host{lab: l, number: number, name: fmt.Sprint("n", number), address: fmt.Sprint("10.0.0.", number),
		namespace: newNamespace(t), dir: t.TempDir()}
	etc := filepath.Join(h.dir, "disk", "etc")
	units := filepath.Join(etc, "systemd", "system")
	must(t, errors.Join(os.MkdirAll(units, 0o755), os.Mkdir(filepath.Join(h.dir, "volume"), 0o755),
		os.Symlink(l.debian, filepath.Join(h.dir, "debian")), os.Symlink(image, filepath.Join(h.dir, "image"))))
	for name, text := range map[string]string{
		"hostname": h.name, "hosts": "127.0.0.1 localhost\n127.0.1.1 " + h.name, "resolv.conf": "",
		"machine-id":          fmt.Sprintf("%032x", time.Now().UnixNano()),
		"systemd/system.conf": "[Manager]\nDefaultEnvironment=AWS_EC2_METADATA_DISABLED=true",
	} {
		must(t, os.WriteFile(filepath.Join(etc, name), []byte(text+"\n"), 0o644))
	}
	for _, unit := range maskedUnits {
		must(t, os.Symlink(os.DevNull, filepath.Join(units, unit)))
	}
	t.Cleanup(func() {
		if t.Failed() && h.container != nil {
			state, _ := h.try("set +e; journalctl -u lsnode -u site -u 'run-*' -n 100 -o cat; lsnode status; ls -la /srv/app; grep '^[^#]' /etc/lsnode/lsnode.yml")
			t.Logf("state of %s:\n%s", h.name, state)
		}
		h.cutPower()
	})
	h.boot()
	return h
}

// boot connects and starts the host, and waits until systemd has started the services.
func (h *host) boot() {
	t := h.lab.t
	t.Helper()
	h.lab.do(fmt.Sprintf(`ip link add %[1]s master lan up type veth peer eth0 address 02:00:00:00:00:0%[2]d netns %[1]s
		ip -n %[1]s address add %[3]s/24 dev eth0; ip -n %[1]s link set eth0 up; ip -n %[1]s link set lo up`,
		h.namespace, h.number, h.address))
	scripts, err := filepath.Abs(filepath.Join("testdata", "server"))
	must(t, err)
	cmd := exec.Command("setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "sh", filepath.Join(scripts, "boot.sh"),
		h.dir, h.namespace, "--network-namespace-path=/run/netns/"+h.namespace, "--capability=CAP_NET_ADMIN",
		"--bind="+filepath.Join(h.dir, "volume")+":/media/volume", "--bind-ro="+scripts+":/opt/test",
		"--bind-ro="+h.lab.current+":/opt/current", "--bind-ro="+cacheDir()+":/opt/cache",
		"--tmpfs=/usr/lib/systemd/system-generators") // they would only slow down each reload
	console, err := os.Create(filepath.Join(h.dir, "console"))
	must(t, err)
	defer console.Close()
	cmd.Env, cmd.Stdout, cmd.Stderr = labEnvironment, console, console
	must(t, errors.Join(os.RemoveAll(filepath.Join(h.dir, "pid")), cmd.Start()))
	eventually(t, func() error {
		h.init, err = h.lab.try("cd " + h.dir + `; read pid <pid && set -- $(cat /proc/$pid/task/$pid/children) &&
			grep -qx systemd /proc/$1/comm && echo $1 || { cat console; false; }`)
		return err
	})
	h.container = cmd
	h.await("systemctl is-system-running --wait | grep -E 'running|degraded'")
}

// shutDown stops the host's services in order, and powers it off.
func (h *host) shutDown() { h.stop("RTMIN+4") }

// cutPower kills all of the host's processes. Unlike a real power failure, it loses no unflushed writes.
func (h *host) cutPower() { h.stop("KILL") }

func (h *host) stop(signal string) {
	if h.container == nil {
		return
	}
	h.lab.do("kill -s " + signal + " " + h.init)
	_ = h.container.Wait() // reports the signal
	h.container = nil
	h.lab.do("ip link delete " + h.namespace)
}

// destroy cuts the power and deletes the disks.
func (h *host) destroy() {
	h.cutPower()
	must(h.lab.t, os.RemoveAll(h.dir))
}

// try runs a shell script as root on the host, and returns its output.
func (h *host) try(script string) (string, error) {
	if h.container == nil {
		return "", fmt.Errorf("%s is off", h.name)
	}
	out, err := runScript(script, "--target", h.init, "--mount", "--uts", "--ipc", "--net", "--pid", "--root", "--wd")
	if err != nil {
		err = fmt.Errorf("%s# %w", h.name, err)
	}
	return out, err
}

// do is like try, but it logs the script, and an error fails the test.
func (h *host) do(script string) string {
	h.lab.t.Helper()
	out, err := h.try(script)
	must(h.lab.t, err)
	h.lab.t.Log(strings.TrimSpace(h.name + "# " + script + "\n" + out))
	return out
}

// await repeats a script until it succeeds.
func (h *host) await(script string) {
	h.lab.t.Helper()
	eventually(h.lab.t, func() error {
		_, err := h.try(script)
		return err
	})
}

// write creates a text file on the host.
func (h *host) write(path, text string) {
	h.lab.t.Helper()
	_, err := h.try("cat >" + path + " <<'END'\n" + text + "\nEND")
	must(h.lab.t, err)
}

// read returns the content of a text file on the host.
func (h *host) read(path string) string {
	h.lab.t.Helper()
	text, err := h.try("cat " + path)
	must(h.lab.t, err)
	return text
}

// install installs, upgrades or downgrades the Debian package.
func (h *host) install(name string) {
	h.lab.t.Helper()
	h.do("dpkg -i " + h.packageDir(name) + "/*.deb >/dev/null")
}

// packageDir returns the host's directory of a package. An earlier package is built when a test first needs it.
func (h *host) packageDir(name string) string {
	if name == currentPackage {
		return "/opt/current"
	}
	return "/opt/cache/" + filepath.Base(packagedCommit(h.lab.t, name, earlierVersions[name]))
}
