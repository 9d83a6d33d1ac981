// Package testenv decides which tests run on this machine, and lets tests wait for conditions.
//
// There are three tiers. "go test" runs the default tier. LSNODE_CI=1, which .ci/run sets, adds the extended
// tests, and LSNODE_LONG=1 selects everything.
//
// A test is skipped if the machine lacks something that it needs. With LSNODE_CI=1 it fails instead, unless
// LSNODE_CI_LACKS lists that [Need], so that a check cannot drop out of CI unnoticed.
package testenv

import (
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// Need is a kind of prerequisite. Its value is the word that excuses it in LSNODE_CI_LACKS.
type Need string

// The prerequisites that .ci/run installs or detects.
const (
	Tools  Need = "tools"  // programs, libraries and build tags
	Stacks Need = "stacks" // languages and frameworks of docs/extension.md, and memory checkers
	Node   Need = "node"   // Node.js with its SQLite driver, which cannot be installed beside every Node.js
	Root   Need = "root"   // root, with the right to mount and to create network namespaces
	Kernel Need = "kernel" // common features, such as pseudoterminals, seccomp and extended attributes
	Fuse   Need = "fuse"   // /dev/fuse
	Loop   Need = "loop"   // loop devices
	Btrfs  Need = "btrfs"  // mounting Btrfs on a loop device
	UserNS Need = "userns" // user namespaces with overlay mounts
	Docker Need = "docker" // a running Docker engine
)

// Seed returns a seed for a test's random numbers, and logs it. The seed is fixed, so that a test cannot fail by
// chance, except in the long tier. LSNODE_SEED overrides it.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := ByTier(1, 1, rand.Uint64())
	if text := os.Getenv("LSNODE_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("LSNODE_SEED: %v", err)
		}
	}
	t.Logf("LSNODE_SEED=%d", seed)
	return seed
}

// Parallel sets how many parallel tests run at a time for each processor, for a package whose tests mostly
// wait. It counts at most four processors, because each test also takes disk bandwidth, ports and inotify instances.
// Call it from TestMain. An explicit -parallel flag overrides it.
func Parallel(perProcessor int) {
	if err := flag.Set("test.parallel", strconv.Itoa(perProcessor*min(runtime.GOMAXPROCS(0), 4))); err != nil {
		panic(err)
	}
}

// Missing stops a test whose prerequisite is absent: it skips the test, or fails it if CI expects the
// prerequisite.
func Missing(t testing.TB, need Need, format string, args ...any) {
	t.Helper()
	if ci() && !slices.Contains(strings.Fields(os.Getenv("LSNODE_CI_LACKS")), string(need)) {
		t.Fatalf("unexpected skip (LSNODE_CI_LACKS does not list "+string(need)+"): "+format, args...)
	}
	t.Skipf(format, args...)
}

// Tool calls [Missing] unless all the named programs are in PATH.
func Tool(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Missing(t, Tools, "needs %s", name)
		}
	}
}

// Python returns a Python interpreter whose sqlite3 module can load extensions, or calls [Missing]. It prefers the
// system's, because version managers often build Python without that feature, and their wrappers start slowly.
func Python(t testing.TB) string {
	t.Helper()
	if findPython() == "" {
		Missing(t, Tools, "needs a Python whose SQLite can load extensions")
	}
	return findPython()
}

var findPython = sync.OnceValue(func() string {
	for _, path := range []string{"/usr/bin/python3", "python3"} {
		if exec.Command(path, "-c", "import sqlite3; sqlite3.Connection.enable_load_extension").Run() == nil {
			return path
		}
	}
	return ""
})

// PublicDir is like [testing.T.TempDir], but returns a directory that other users can enter, and whose path is short
// enough for a Unix socket. It ignores TMPDIR and the umask.
func PublicDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "lsnode-test-")
	if err == nil {
		t.Cleanup(func() { _ = os.RemoveAll(dir) }) // A leftover does not fail the test.
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}
