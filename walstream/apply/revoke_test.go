package apply_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// If the WAL and its index disagree, Fence cannot commit the read-only flag to page 1. It must then lock
// clients out by making the wal-index unusable, and return ErrRevoked.
func TestFenceRevokesIndexThatDisagreesWithWAL(t *testing.T) {
	_, first := newSource(t, 4096)
	c := open(t, create(t, t.TempDir(), first), nil)
	if _, err := c.Unfence(t.Context()); err != nil {
		t.Fatal(err)
	}
	shell(t, c.path, "insert into first values(1); pragma wal_checkpoint")
	if err := os.Truncate(c.path+"-wal", 0); err != nil {
		t.Fatal(err)
	}
	// reads still work, because every frame was checkpointed before the WAL was truncated
	shell(t, c.path, "select * from first")
	for range 2 {
		if err := c.Fence(t.Context()); !errors.Is(err, sqlitefile.ErrRevoked) {
			t.Errorf("Fence returned %v", err)
		}
	}
	if out, _ := tryShell(c.path, "insert into first values(2)"); !strings.Contains(out, "unable to open") {
		t.Errorf("a write gets %q", out)
	}
}
