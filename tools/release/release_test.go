package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// releases is the directory that caches built releases across tests, because each takes minutes to build.
var releases string

func TestMain(m *testing.M) {
	var err error
	if releases, err = os.MkdirTemp("", "lsnode-releases-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	if err := os.RemoveAll(releases); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

// built builds a release for all targets, unless it is cached, and returns its directory.
func built(t *testing.T, version string) string {
	t.Helper()
	return builtFor(t, version, filepath.Join(releases, version))
}

// packaged returns a directory with the packages of a version, for this machine's architecture only. It
// builds a release unless one is cached. If LSNODE_TEST_BINARY is set, it packages that binary instead.
func packaged(t *testing.T, version string) string {
	t.Helper()
	if binary := os.Getenv(binaryVariable); binary != "" {
		return prebuilt(t, version, strings.ReplaceAll(binary, "{version}", version))
	}
	return builtFor(t, version, filepath.Join(releases, version+"-here"), "-local")
}

func builtFor(t *testing.T, version, dir string, flags ...string) string {
	t.Helper()
	if _, err := os.Stat(filepath.Join(dir, "SHA256SUMS")); err == nil {
		return dir
	}
	if err := run(append(flags, version, dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func long(t *testing.T) {
	t.Helper()
	if os.Getenv("LSNODE_LONG") != "1" {
		t.Skip("LSNODE_LONG=1 builds releases for this")
	}
}

// A tar archive does not depend on its files' modification times, or on permissions other than the
// executable bit.
func TestArchiveHasOnlyContent(t *testing.T) {
	archived := func(mode os.FileMode, made time.Time) []byte {
		dir := t.TempDir()
		path := filepath.Join(dir, "lsnode.yml")
		if err := errors.Join(os.WriteFile(path, []byte("data-dir: d\n"), mode), os.Chtimes(path, made, made)); err != nil {
			t.Fatal(err)
		}
		r := &release{dir: t.TempDir(), time: time.Unix(1e9, 0)}
		if err := r.archive("lsnode", dir); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(filepath.Join(r.dir, "lsnode.tar.gz"))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	one := archived(0o600, time.Unix(1, 0))
	if two := archived(0o644, time.Unix(2, 0)); !bytes.Equal(one, two) {
		t.Error("the same content gives two archives")
	}
	if other := archived(0o755, time.Unix(1, 0)); bytes.Equal(one, other) {
		t.Error("a program is archived as a text")
	}
}

// Two builds of a release are byte-for-byte identical.
func TestReproducible(t *testing.T) {
	long(t)
	sums := func(dir string) []byte {
		text, err := os.ReadFile(filepath.Join(dir, "SHA256SUMS"))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	again := t.TempDir()
	if err := run([]string{"v1.0.0", again}); err != nil {
		t.Fatal(err)
	}
	if one, two := sums(built(t, "v1.0.0")), sums(again); !bytes.Equal(one, two) {
		t.Errorf("the first run has made\n%sand the second\n%s", one, two)
	}
}

// The package can be installed, upgraded under load and removed in a Debian chroot.
func TestPackage(t *testing.T) {
	long(t)
	if os.Getuid() != 0 {
		t.Skip("requires root")
	}
	root := debian(t, "sqlite3,iproute2,procps")
	t.Cleanup(func() { _ = os.RemoveAll(root) }) // This test modifies the cached Debian system, so remove it afterwards.
	for name, version := range map[string]string{"old.deb": "v1.0.0", "new.deb": "v1.0.1"} {
		found, err := filepath.Glob(filepath.Join(packaged(t, version), "lsnode_*.deb"))
		if err != nil || len(found) != 1 {
			t.Fatalf("packages: %q, %v", found, err)
		}
		if err := copyFile(found[0], filepath.Join(root, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := copyFile(filepath.Join("testdata", "install.sh"), filepath.Join(root, "install.sh")); err != nil {
		t.Fatal(err)
	}
	// The PID namespace ensures that all processes started by the script are killed when it exits.
	t.Log(command(t, "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc="+filepath.Join(root, "proc"), "chroot", root, "sh", "/install.sh"))
}

// The setup script deploy/hosts.sh can install lsnode on three systemd hosts over SSH and upgrade them under
// write load. The scenario is in testdata/upgrade.sh.
func TestHosts(t *testing.T) { t.Log(runOnHosts(t, filepath.Join("testdata", "upgrade.sh"))) }

// The setup script deploy/hosts.sh can be rerun after an interruption, with new settings, and after lsnode was
// removed. The scenario is in testdata/again.sh.
func TestHostsAgain(t *testing.T) { t.Log(runOnHosts(t, filepath.Join("testdata", "again.sh"))) }

// The setup script deploy/hosts.sh accepts typical input, such as SSH aliases, and rejects typical mistakes.
// Purging the package afterwards removes the binary, the configuration and the systemd units.
func TestHostsInput(t *testing.T) {
	long(t)
	buildS3Server(t)
	t.Log(runOnHosts(t, filepath.Join("testdata", "input.sh"), djangoPackages...))
}

// The commands in docs/install.md work: they set up lsnode for an existing Django application and deploy a
// schema migration under load.
func TestDjango(t *testing.T) {
	long(t)
	if err := copyFile(filepath.Join("..", "..", "docs", "install.md"), filepath.Join(packaged(t, "v1.0.1"), "install.md")); err != nil {
		t.Fatal(err)
	}
	t.Log(runOnHosts(t, filepath.Join("testdata", "django.sh"), djangoPackages...))
}

var djangoPackages = []string{"python3-django", "gunicorn", "sudo"}

// When a host restarts, a browser user sees an outage of the expected length. The test checks each way of
// addressing the cluster in docs/address.md, such as a floating IP address or a load balancer. It also measures
// the outage when a host silently drops off the network.
func TestAddress(t *testing.T) {
	long(t)
	next := packaged(t, "v1.0.1")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(next, "visit"), "./visit")
	build.Dir, build.Env = filepath.Join("..", "..", "testcluster", "browser"), append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build what uses the browser: %v: %s", err, out)
	}
	for _, page := range []string{"address.md", "load-balancers.md", "nginx.md"} {
		if err := copyFile(filepath.Join("..", "..", "docs", page), filepath.Join(next, page)); err != nil {
			t.Fatal(err)
		}
	}
	t.Log(runOnHosts(t, filepath.Join("testdata", "address.sh"),
		"chromium", "haproxy", "nginx", "keepalived", "dnsmasq-base", "openssl"))
}

// runOnHosts starts three hosts as containers with systemd, runs a script in a fourth container, and
// returns the script's output. The containers have the given extra Debian packages.
func runOnHosts(t *testing.T, script string, packages ...string) string {
	t.Helper()
	long(t)
	if err := exec.CommandContext(t.Context(), "docker", "info").Run(); err != nil || os.Getuid() != 0 {
		t.Skip("requires root and Docker")
	}
	root, next := debian(t, "systemd-sysv,dbus,openssh-server,sqlite3,procps,python3,curl,rpm,iproute2", packages...), packaged(t, "v1.0.1")
	if err := os.WriteFile(filepath.Join(next, "app.py"), []byte(application(t)), 0o644); err != nil {
		t.Fatal(err)
	}
	return command(t, "bash", filepath.Join("testdata", "three.sh"), root, packaged(t, "v1.0.0"), next, script)
}

// debian returns a cached directory that holds a minimal Debian system, created by debootstrap with the given
// comma-separated packages. Any further arguments name packages to install afterwards with apt-get, because
// debootstrap cannot resolve complex dependencies such as a browser's.
func debian(t *testing.T, packages string, later ...string) string {
	t.Helper()
	return debianSuite(t, stableSuite, packages, later...)
}

const stableSuite = "stable"

// debianSuite is like debian for a given release, such as "bookworm".
func debianSuite(t *testing.T, suite, packages string, later ...string) string {
	t.Helper()
	name := strings.TrimPrefix(strings.Join(append([]string{suite, packages}, later...), ","), stableSuite+",")
	if len(name) > 240 { // a file's name has at most 255 bytes
		name = fmt.Sprintf("%x", sha256.Sum256([]byte(name)))
	}
	root := filepath.Join(cacheDir(), name)
	complete := root + ".complete"
	_, err := os.Stat(complete)
	if _, rootErr := os.Stat(root); err == nil && rootErr == nil {
		return root
	}
	if err := errors.Join(os.RemoveAll(complete), os.RemoveAll(root)); err != nil {
		t.Fatal(err)
	}
	if _, err := exec.LookPath("debootstrap"); err != nil {
		t.Fatalf("create a Debian system: %v; install it (apt-get install debootstrap)", err)
	}
	if len(later) == 0 {
		command(t, "debootstrap", "--variant=minbase", "--include="+packages, suite, root, "http://deb.debian.org/debian")
	} else {
		command(t, "cp", "-a", debianSuite(t, suite, packages), root) // debootstrap takes minutes
		install := []string{"chroot", root, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "-y", "--no-install-recommends",
			"-o", "Dpkg::Options::=--force-unsafe-io"}
		// The chroot shares this machine's network, so the packages must not start their services.
		policy := filepath.Join(root, "usr", "sbin", "policy-rc.d")
		must(t, os.WriteFile(policy, []byte("#!/bin/sh\nexit 101\n"), 0o755))
		command(t, append(install, later...)...)
		must(t, os.Remove(policy))
	}
	if err := os.WriteFile(complete, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	return root
}

// The arm64 binary replicates, archives and restores under emulation.
func TestARM(t *testing.T) {
	long(t)
	program := filepath.Join(built(t, "v1.0.0"), "image", "arm64", "lsnode")
	t.Log(command(t, "unshare", "--user", "--map-root-user", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc",
		"sh", filepath.Join("testdata", "arm.sh"), program, t.TempDir()))
}

func command(t *testing.T, argv ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v:\n%s", argv, err, out)
	}
	return string(out)
}

// newRelease clears an output directory that holds only files from an earlier build. If it finds an unrelated
// file, it fails and deletes nothing.
func TestOutputDirectory(t *testing.T) {
	t.Setenv("SOURCE_DATE_EPOCH", "1")
	for _, c := range []struct {
		files   []string
		emptied bool
	}{
		{[]string{"out"}, false},
		{[]string{"out/image"}, false},
		{[]string{"out/image/photo.jpg"}, false},
		{[]string{"out/image/amd64/lsnode", "out/notes.txt"}, false},
		{[]string{"out/image/amd64/lsnode"}, true},
		{[]string{"out/image/texts/LICENSE", "out/image/ca-certificates.crt", "out/SHA256SUMS", "out/hosts.sh",
			"out/lsnode_1.0.0_linux_arm64.tar.gz", "out/lsnode_1.0.0_linux_arm64.cdx.json",
			"out/lsnode_1.0.0_arm64.deb", "out/lsnode-1.0.0-1.aarch64.rpm"}, true},
	} {
		dir := t.TempDir()
		for _, name := range c.files {
			path := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		_, err := newRelease([]string{"v1.0.0", filepath.Join(dir, "out")})
		st, statErr := os.Stat(filepath.Join(dir, c.files[0]))
		if kept := statErr == nil && !st.IsDir(); kept == c.emptied || (err == nil) != c.emptied {
			t.Errorf("%v: kept %v, error %v", c.files, kept, err)
		}
	}
}

// A local build needs only the C compiler that Go uses. A full build points to -local if a compiler is missing.
func TestLocalNeedsNoCrossCompiler(t *testing.T) {
	bin := t.TempDir()
	goCommand, err := exec.LookPath("go")
	if err == nil {
		err = errors.Join(os.Symlink(goCommand, filepath.Join(bin, "go")), os.WriteFile(filepath.Join(bin, "cc"), nil, 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)
	t.Setenv("CC", "cc -pipe")
	if got, err := chooseTargets(true); err != nil || len(got) != 1 || got[0].arch != runtime.GOARCH || got[0].compiler != "cc -pipe" {
		t.Errorf("local targets: %v, %v", got, err)
	}
	for args, want := range map[string]string{"v1.0.0": "pass -local", "-local": "usage", "v1.0.0 -local": "usage"} {
		if err := run(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}
