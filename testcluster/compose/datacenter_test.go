package compose

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/debiantest"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// datacenter provides Docker hosts and an S3 server with HTTPS, on a network without a route out.
type datacenter struct {
	recipe
	network      string
	debian       string // directory of the unpacked packages
	dockerConfig string // directory that gives the docker command Debian's Compose
	store        string // the S3 server's endpoint
	certificate  string // file with the store's self-signed certificate
}

// newDatacenter builds the images in testdata/ntfy, and starts the S3 server. If LSNODE_BIN is set, it must
// name a static binary.
func newDatacenter(t *testing.T) datacenter {
	t.Helper()
	d := datacenter{recipe: newRecipe(t), dockerConfig: t.TempDir()}
	testenv.Tool(t, "dockerd", "nsenter", "unshare", "openssl", "rsync")
	if _, err := run(d.ctx, nil, "unshare", "--mount", "--net", "true"); err != nil {
		testenv.Missing(t, testenv.Root, "starts Docker engines: %v", err)
	}
	dir := testenv.PublicDir(t)
	if os.Getenv("LSNODE_BIN") == "" {
		out := t.TempDir()
		build(t, d.ctx, root, nil, "deploy/build-static.sh", out, "./cmd/lsnode")
		d.binary = filepath.Join(out, "lsnode")
	}
	d.debian = filepath.Join(dir, "debian")
	debiantest.Unpack(t, d.debian, "docker-compose", "ntfy", "syncthing", "libc6", "libsqlite3-0", "busybox-static", "dash", "tini", "gosu")
	testenv.Must(t, os.Rename(filepath.Join(d.debian, "usr/libexec/docker/cli-plugins"), filepath.Join(d.dockerConfig, "cli-plugins")))
	build(t, d.ctx, "testdata/ntfy", nil, "cp", "-R", ".", dir)
	for _, stage := range []string{"ntfy", "shell", "root", "tini", "puid", "noshell"} {
		d.buildImage(stage, dir, "--target", stage, "--network", "none")
	}

	d.removeAtEnd()
	d.network = d.prefix + "hosts"
	d.docker("network", "create", "--internal", d.network)
	d.startStore()
	return d
}

// startStore serves S3 over HTTPS at this machine's address in the hosts' network.
func (d *datacenter) startStore() {
	t, dir := d.t, d.t.TempDir()
	binary, err := s3server.Build(d.ctx, root)
	testenv.Must(t, err)
	server, err := s3server.Start(d.ctx, binary, dir)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, server.Kill()) })

	ip := strings.TrimSpace(d.docker("network", "inspect", "--format", "{{(index .IPAM.Config 0).Gateway}}", d.network))
	d.certificate = filepath.Join(dir, "store.crt")
	build(t, d.ctx, dir, nil, "openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=store",
		"-addext", "subjectAltName=IP:"+ip, "-keyout", "store.key", "-out", d.certificate)
	certificate, err := tls.LoadX509KeyPair(d.certificate, filepath.Join(dir, "store.key"))
	testenv.Must(t, err)
	listener, err := net.Listen("tcp", ip+":0")
	testenv.Must(t, err)
	proxy, err := s3server.StartProxyAt(listener, server.Endpoint(), 1, &certificate)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, proxy.Close()) })
	d.store = proxy.Endpoint()
}

// dockerHost is a server with its own address and Docker engine, so that published ports work as on a real host.
// An idle container holds its network namespace.
type dockerHost struct {
	datacenter
	name, ip string
	netns    string // path of the network namespace
	disk     string // directory of all the host's files
	dir      string // directory of compose.yml

	system *exec.Cmd       // holds the mount and PID namespaces; nil while the host is down
	log    strings.Builder // the engine's output; read it only while the host is down
}

// newHost boots a host, and removes it when the test ends.
func (d datacenter) newHost(name string) *dockerHost {
	d.t.Helper()
	h := &dockerHost{datacenter: d, name: name, disk: testenv.PublicDir(d.t)}
	h.dir = filepath.Join(h.disk, "site")
	testenv.Must(d.t, os.Mkdir(h.dir, 0o755))
	holder := d.prefix + filepath.Base(h.disk)
	d.docker("run", "--detach", "--name", holder, "--network", d.network, "--dns", "127.0.0.1", "--no-healthcheck",
		imageName("shell"), "sleep", "1h")
	fields := strings.Fields(d.docker("inspect", "--format", "{{.State.Pid}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", holder))
	h.netns, h.ip = "/proc/"+fields[0]+"/ns/net", fields[1]
	d.t.Cleanup(h.destroy)
	h.boot()
	return h
}

// bootScript runs a Docker engine that shares no state with this machine's. Changes to the system's directories stay
// on the host's disk. The host's only root certificate is $1. Under Docker's default parent cgroup, all containers
// together would get the CPU share of one thread, and starve on a busy machine.
const bootScript = `
mount -t tmpfs tmpfs /run
for dir in /etc /usr /var/lib; do
	mkdir -p "upper$dir" "work$dir"
	mount -t overlay -o "lowerdir=$dir,upperdir=upper$dir,workdir=work$dir,index=off" overlay "$dir"
done
mount --bind "$1" /etc/ssl/certs/ca-certificates.crt
rm -f /etc/resolv.conf
echo 'nameserver 127.0.0.1' > /etc/resolv.conf
echo '{}' > daemon.json
exec dockerd --config-file daemon.json --data-root "$PWD/docker" --storage-driver vfs --cgroup-parent / \
	--dns 127.0.0.1 --host "unix://$PWD/docker.sock"
`

// boot starts the host's engine in new mount and PID namespaces. The engine restarts its containers.
func (h *dockerHost) boot() {
	h.t.Helper()
	cmd := exec.Command("nsenter", "--net="+h.netns, "unshare", "--mount-proc", "--pid", "--kill-child",
		filepath.Join(h.debian, "usr/bin/tini-static"), "--", "sh", "-ec", bootScript, "sh", h.certificate)
	cmd.Dir, cmd.Stdout, cmd.Stderr = h.disk, &h.log, &h.log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	testenv.Must(h.t, cmd.Start())
	h.system = cmd
	h.wait("the engine of "+h.name, func() error {
		_, err := run(h.ctx, h.dockerEnv(), "docker", "version")
		return err
	})
}

// crash kills all of the host's processes.
func (h *dockerHost) crash() {
	_ = h.system.Process.Kill() // the engine may have exited
	_ = h.system.Wait()         // reports the kill
	h.system = nil
}

// destroy kills and removes the host's containers, and stops its engine. If the test failed, it first prints their logs.
func (h *dockerHost) destroy() {
	if h.system == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if h.t.Failed() {
		out, err := h.try(ctx, "docker compose --ansi never logs --tail 25")
		h.t.Logf("logs of %s (%v):\n%s", h.name, err, out)
	}
	// Killing the engine alone would leave the containers' cgroups on this machine.
	if _, err := h.try(ctx, "docker ps --all --quiet | xargs --no-run-if-empty docker rm --force"); err != nil {
		h.t.Errorf("clean up: %v", err)
	}
	h.crash()
	if h.t.Failed() {
		h.t.Logf("engine of %s: …%s", h.name, h.log.String()[max(0, h.log.Len()-1000):])
	}
}

// dockerEnv points the docker command at the host's engine.
func (h *dockerHost) dockerEnv() []string {
	return []string{"DOCKER_HOST=unix://" + h.disk + "/docker.sock", "DOCKER_CONTEXT=", "DOCKER_CONFIG=" + h.dockerConfig}
}

// try runs a shell script on the host, in the site's directory.
func (h *dockerHost) try(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	pid := strconv.Itoa(h.system.Process.Pid)
	return run(ctx, h.dockerEnv(), "nsenter", "--target", pid, "--net", "--mount", "--pid=/proc/"+pid+"/ns/pid_for_children",
		"env", "--chdir", h.dir, "sh", "-ec", script)
}

// sh is like try, but fails the test on error.
func (h *dockerHost) sh(script string) string {
	h.t.Helper()
	out, err := h.try(h.ctx, script)
	if err != nil {
		h.t.Fatalf("on %s: %v", h.name, err)
	}
	return strings.TrimSpace(out)
}

// retry repeats a script until it succeeds.
func (h *dockerHost) retry(script string) {
	h.t.Helper()
	h.wait("a command on "+h.name, func() error {
		_, err := h.try(h.ctx, script)
		return err
	})
}

// edit replaces text in one of the site's files.
func (h *dockerHost) edit(file, old, replacement string) {
	h.t.Helper()
	path := filepath.Join(h.dir, file)
	text, err := os.ReadFile(path)
	testenv.Must(h.t, err)
	writeFile(h.t, path, replace(h.t, string(text), old, replacement))
}

// replace substitutes pairs of old and new strings in text. It fails the test if an old string is missing.
func replace(t *testing.T, text string, pairs ...string) string {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			t.Fatalf("%q is missing from:\n%s", pairs[i], text)
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}
