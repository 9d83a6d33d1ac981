package main

import (
	"os"
	"os/exec"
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

func TestCIStepInstallsOnlyWhatItNeeds(t *testing.T) {
	testenv.Tool(t, "bash")
	const path, afterFunctions = "../../.ci/run", "command -v go >/dev/null"
	script, err := os.ReadFile(path)
	testenv.Must(t, err)
	functions, rest, found := strings.Cut(string(script), afterFunctions)
	if !found {
		t.Fatalf("%s lacks %q", path, afterFunctions)
	}
	installs := func(step string) []string {
		out, err := exec.Command("bash", "-c", functions+bareMachine+afterFunctions+rest, path, step).Output()
		testenv.Must(t, err)
		return strings.Fields(string(out))
	}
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
