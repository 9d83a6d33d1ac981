package testenv

import (
	"os"
	"os/exec"
	"testing"
)

func TestChildrenDoNotInheritIgnoredSignals(t *testing.T) {
	const inner = "LSNODE_TEST_IGNORES_SIGNALS"
	if os.Getenv(inner) == "" {
		cmd := exec.Command("sh", "-c", `trap '' HUP INT QUIT; exec "$0" -test.run "$1"`, os.Args[0], t.Name())
		cmd.Env = append(os.Environ(), inner+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("with ignored signals: %v\n%s", err, out)
		}
		return
	}
	for _, name := range []string{"HUP", "INT", "QUIT"} {
		if exec.Command("sh", "-c", `trap 'exit 0' $0; kill -$0 $$; exit 1`, name).Run() != nil {
			t.Errorf("a child cannot trap SIG%s", name)
		}
	}
	// The test binary itself still survives, as nohup promises.
	Must(t, exec.Command("sh", "-c", `kill -HUP $PPID; kill -INT $PPID`).Run())
}
