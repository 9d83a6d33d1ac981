//go:build unix

package restore_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// The archive does not record whether the original was private.
func TestNewFileIsPrivateWhateverTheUmask(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1")
	plan, err := restore.NewSource(st, "app").Plan(t.Context(), restore.Target{})
	if err != nil {
		t.Fatal(err)
	}
	for mask, want := range map[int]fs.FileMode{0o077: 0o600, 0o022: 0o600, 0: 0o600} {
		path, old := filepath.Join(t.TempDir(), "db"), syscall.Umask(mask)
		_, err := restore.File(t.Context(), st, plan, path, restore.FileOptions{})
		syscall.Umask(old)
		if err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(path); err != nil || info.Mode() != want {
			t.Errorf("umask %03o: %v, %v; want mode %v", mask, info, err, want)
		}
	}
}
