package cli

import (
	"slices"
	"testing"
)

// "lsnode run" configures the node to start a guard, the helper process that makes the databases read-only if
// the node crashes or hangs. The guard runs the node's own binary, with the node's data directory and log
// level.
func TestNodeIsGuarded(t *testing.T) {
	t.Parallel()
	got := call(t, nil, nil, "run", "--name", "n1", "--data-dir", "d", "--log-level", "warn")
	if got.config == nil {
		t.Fatalf("exit status %d: %s", got.code, got.err)
	}
	want := []string{"/proc/self/exe", "guard", "--data-dir", "d", "--log-level", "warn"}
	if !slices.Equal(got.config.Guard, want) {
		t.Errorf("guard is %q, want %q", got.config.Guard, want)
	}
}
