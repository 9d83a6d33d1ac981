package cli

import (
	"slices"
	"testing"
)

// A node starts its guard from its own running binary, with its data directory and log level.
func TestNodeIsGuarded(t *testing.T) {
	got := call(t, nil, nil, "run", "--name", "n1", "--data-dir", "d", "--log-level", "warn")
	if got.config == nil {
		t.Fatalf("exit status %d: %s", got.code, got.err)
	}
	want := []string{"/proc/self/exe", "guard", "--data-dir", "d", "--log-level", "warn"}
	if !slices.Equal(got.config.Guard, want) {
		t.Errorf("guard is %q, want %q", got.config.Guard, want)
	}
}
