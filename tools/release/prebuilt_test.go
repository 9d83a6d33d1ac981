package main

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// Environment variables that shorten repeated runs of the long tests. Their values are absolute paths.
const (
	// binaryVariable is the environment variable that holds the path of an existing lsnode binary. If it is
	// set, the tests that need packages use that binary instead of building one. "{version}" in the path is
	// replaced by v1.0.0 or v1.0.1, for the tests that check which version runs. It is also replaced by an earlier
	// commit, such as previousPackage, whose binary is built only if that file is missing.
	binaryVariable = "LSNODE_TEST_BINARY"
	// cacheVariable is the environment variable that names a directory to reuse between test runs. The
	// directory holds the Debian root file systems for the tests, and the packages last built from the binary
	// in LSNODE_TEST_BINARY.
	cacheVariable = "LSNODE_TEST_CACHE"
)

func cacheDir() string { return cmp.Or(os.Getenv(cacheVariable), releases) }

// repackaged holds the versions that this test run has already packaged from an existing binary. Packages from
// an earlier run are rebuilt, because they may be stale.
var repackaged = map[string]bool{}

// prebuilt builds the Debian and RPM packages from an existing lsnode binary and returns their directory. It
// also copies the setup script hosts.sh there.
func prebuilt(t *testing.T, version, binary string) string {
	t.Helper()
	root, err := filepath.Abs(filepath.Join("..", ".."))
	must(t, err)
	r := &release{version: version, root: root, dir: filepath.Join(cacheDir(), version+"-prebuilt"), time: time.Now()}
	if !repackaged[version] {
		packageBinary(t, r, binary)
		repackaged[version] = true
	}
	return r.dir
}

// packageBinary replaces r.dir with the packages of a binary and, last, hosts.sh.
func packageBinary(t *testing.T, r *release, binary string) {
	t.Helper()
	must(t, os.RemoveAll(r.dir))
	stage, err := r.texts(binary)
	must(t, err)
	must(t, errors.Join(copyFile(binary, filepath.Join(stage, "lsnode")), forPackages(stage, r.time)))
	must(t, errors.Join(r.packageAs("deb", runtime.GOARCH, stage), r.packageAs("rpm", runtime.GOARCH, stage)))
	must(t, copyFile(filepath.Join(stage, "hosts.sh"), filepath.Join(r.dir, "hosts.sh")))
}

// packaging keeps parallel tests from building the packages of one commit twice.
var packaging sync.Mutex

// packagedCommit returns a directory with the packages of an earlier commit, which have that commit's binary, unit
// and scripts.
func packagedCommit(t *testing.T, commit, version string) string {
	t.Helper()
	packaging.Lock()
	defer packaging.Unlock()
	r := &release{version: version, root: t.TempDir(), dir: filepath.Join(cacheDir(), version+"-"+commit), time: time.Now()}
	if _, err := os.Stat(filepath.Join(r.dir, "hosts.sh")); err == nil {
		return r.dir
	}
	source, binary := filepath.Join(r.root, "source.tar"), filepath.Join(r.root, "lsnode")
	command(t, "git", "-C", filepath.Join("..", ".."), "-c", "safe.directory=*", "archive", "-o", source, commit)
	command(t, "tar", "-C", r.root, "-xf", source)
	pattern := os.Getenv(binaryVariable)
	if !strings.Contains(pattern, "{version}") || copyFile(strings.ReplaceAll(pattern, "{version}", commit), binary) != nil {
		command(t, "go", "build", "-C", r.root, "-o", binary, "./cmd/lsnode")
	}
	packageBinary(t, r, binary)
	return r.dir
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The Debian package contains the binary at /usr/bin/lsnode, the path from which the setup script hosts.sh
// extracts it.
func TestPackageContents(t *testing.T) {
	long(t)
	for _, version := range []string{"v1.0.0", "v1.0.1"} {
		name := "lsnode_" + version[1:] + "_" + runtime.GOARCH + ".deb"
		if list := command(t, "dpkg-deb", "--contents", filepath.Join(packaged(t, version), name)); !strings.Contains(list, " ./usr/bin/lsnode\n") {
			t.Errorf("%s lacks ./usr/bin/lsnode:\n%s", name, list)
		}
	}
}
