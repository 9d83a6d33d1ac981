package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// bareMachine makes the functions of .ci/run find no tool, and print each package instead of installing it.
const bareMachine = `
type() { return 1; }
install() { echo "$@"; }
lacking() { :; }
step() { :; }
`

// runCI runs steps of .ci/run, with some of its functions replaced, and returns the words of the output.
func runCI(t *testing.T, replacements string, steps ...string) []string {
	t.Helper()
	testenv.Tool(t, "bash")
	const path, afterFunctions = "../../.ci/run", "command -v go >/dev/null"
	script, err := os.ReadFile(path)
	testenv.Must(t, err)
	functions, rest, found := strings.Cut(string(script), afterFunctions)
	if !found {
		t.Fatalf("%s lacks %q", path, afterFunctions)
	}
	args := append([]string{"-c", functions + replacements + afterFunctions + rest, path}, steps...)
	out, err := exec.Command("bash", args...).Output()
	testenv.Must(t, err)
	return strings.Fields(string(out))
}

func TestCIStepInstallsOnlyWhatItNeeds(t *testing.T) {
	installs := func(step string) []string { return runCI(t, bareMachine, step) }
	if got := installs("fmt"); len(got) > 0 {
		t.Errorf("fmt installs %v, want nothing", got)
	}
	if got := installs("vet"); !slices.Equal(got, []string{"gcc"}) && !slices.Equal(got, []string{"gcc", "libc6-dev"}) {
		t.Errorf("vet installs %v, want only the C compiler", got)
	}
	if got := installs("race"); !slices.Contains(got, "sqlite3") || slices.Contains(got, "docker.io") {
		t.Errorf("race installs %v, want sqlite3 but not Docker", got)
	}
}

// listLongTier makes the parts of the long tier print the directories of their packages instead of testing them.
const listLongTier = `
prepare() { :; }
step() { "$1"; }
long_test() { [ "$1" != -parallel ] || shift 2; go list -e -find -f '{{.Dir}}' "$@"; }
long() { for part in "${long_parts[@]}"; do "$part"; done; }
`

func TestLongTierHasEveryPackageOnce(t *testing.T) {
	testenv.Extended(t, "lists the packages of every module")
	root, err := filepath.Abs("../..")
	testenv.Must(t, err)
	runs := map[string]int{filepath.Join(root, "tools", "deploycheck"): 1} // a test of package deploy runs its tests
	for _, dir := range runCI(t, listLongTier, "long") {
		runs[dir]++
	}
	testenv.Must(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Name() == "testdata" {
			return fs.SkipDir
		}
		if dir := filepath.Dir(path); strings.HasSuffix(path, "_test.go") && runs[dir] != 1 {
			t.Errorf("the long tier runs %s %d times, want once", path, runs[dir])
		}
		return err
	}))
}
