package testenv

import (
	"os"
	"os/exec"
	"slices"
	"testing"
)

// AsNobody starts a shell command that runs as another user than root.
const AsNobody = "setpriv --reuid 65534 --regid 65534 --clear-groups "

// InContainer runs a top-level test again as process 1 of a new PID namespace, and without the given capabilities, such as
// "kill". It reports whether the caller is that process; otherwise the test must return.
func InContainer(t *testing.T, dropped ...string) bool {
	t.Helper()
	const marker = "LSNODE_TEST_IN_CONTAINER"
	if os.Getenv(marker) != "" {
		return true
	}
	Tool(t, "unshare", "setpriv")
	args := []string{"--pid", "--mount-proc", "--kill-child"}
	for _, capability := range dropped {
		args = append(args, "setpriv", "--inh-caps=-all", "--bounding-set=-"+capability)
	}
	if err := exec.Command("unshare", slices.Concat(args, []string{"sh", "-c", AsNobody + "true"})...).Run(); err != nil {
		Missing(t, Root, "creates a PID namespace: %v", err)
	}
	cmd := exec.CommandContext(t.Context(), "unshare", append(args, os.Args[0], "-test.timeout=5m", "-test.run=^"+t.Name()+"$")...)
	cmd.Env = append(os.Environ(), marker+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("as process 1: %v\n%s", err, out)
	}
	return false
}
