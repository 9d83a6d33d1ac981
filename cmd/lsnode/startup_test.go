//go:build linux && cgo

package main

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Every command, including a health check, runs the initializers of all packages. The test limits their allocations, which
// do not depend on the machine's load.
func TestPackageInitializersAllocateLittle(t *testing.T) {
	testenv.Extended(t, "builds the binary")
	const limit = 300 << 10
	binary, err := testcluster.Build(t.Context(), "../..")
	testenv.Must(t, err)
	cmd := exec.CommandContext(t.Context(), binary, "version")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	testenv.Must(t, err)
	total, lines := 0, []string{}
	for _, match := range regexp.MustCompile(`init `+module+`.* (\d+) bytes`).FindAllStringSubmatch(string(out), -1) {
		bytes, err := strconv.Atoi(match[1])
		testenv.Must(t, err)
		total, lines = total+bytes, append(lines, match[0])
	}
	if total == 0 || total > limit {
		t.Errorf("the initializers allocate %d bytes, want 1 to %d; use lazyregexp.New or sync.OnceValue:\n%s", total, limit,
			strings.Join(lines, "\n"))
	}
}
