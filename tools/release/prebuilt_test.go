package main

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// Environment variables that shorten repeated runs of the long tests. Their values are absolute paths.
const (
	// binaryVariable names an lsnode binary to package instead of building a release. "{version}" in the path
	// is replaced by v1.0.0 or v1.0.1, for the tests that check which version runs.
	binaryVariable = "LSNODE_TEST_BINARY"
	// cacheVariable names a directory that persists between test runs. It holds the Debian root file systems
	// for the tests, and the packages last built from the binary in LSNODE_TEST_BINARY.
	cacheVariable = "LSNODE_TEST_CACHE"
)

func cacheDir() string { return cmp.Or(os.Getenv(cacheVariable), releases) }

// repackaged holds the versions that the function prebuilt has already packaged in this test run. Packages
// from an earlier run do not count, because they may be stale.
var repackaged = map[string]bool{}

// prebuilt creates hosts.sh and the packages for an existing binary, and returns their directory.
func prebuilt(t *testing.T, version, binary string) string {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	root, err := filepath.Abs(filepath.Join("..", ".."))
	must(err)
	r := &release{version: version, root: root, dir: filepath.Join(cacheDir(), version+"-prebuilt"), time: time.Now()}
	if repackaged[version] {
		return r.dir
	}
	must(os.RemoveAll(r.dir))
	stage, err := r.texts(binary)
	must(err)
	must(errors.Join(copyFile(binary, filepath.Join(stage, "lsnode")), forPackages(stage, r.time),
		copyFile(filepath.Join(stage, "hosts.sh"), filepath.Join(r.dir, "hosts.sh"))))
	must(errors.Join(r.packageAs("deb", runtime.GOARCH, stage), r.packageAs("rpm", runtime.GOARCH, stage)))
	repackaged[version] = true
	return r.dir
}

// The Debian package has the binary at the path from which hosts.sh extracts it.
func TestPackageContents(t *testing.T) {
	long(t)
	for _, version := range []string{"v1.0.0", "v1.0.1"} {
		name := "lsnode_" + version[1:] + "_" + runtime.GOARCH + ".deb"
		if list := command(t, "dpkg-deb", "--contents", filepath.Join(packaged(t, version), name)); !strings.Contains(list, " ./usr/bin/lsnode\n") {
			t.Errorf("%s lacks ./usr/bin/lsnode:\n%s", name, list)
		}
	}
}
