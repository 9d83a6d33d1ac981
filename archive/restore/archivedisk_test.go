package restore_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Commits that a directory archive has accepted can be restored after its disk loses power, as
// "lsnode sync --archived" promises.
func TestDirectoryArchiveSurvivesPowerLoss(t *testing.T) {
	testenv.Extended(t, "mounts a file system")
	if why := testcluster.DiskMissing(); why != "" {
		testenv.Missing(t, testenv.Loop, "%s", why)
	}
	temp := t.TempDir()
	disk, err := testcluster.NewDisk(filepath.Join(temp, "image"), filepath.Join(temp, "disk"), 16<<20)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := disk.PowerOff(); err != nil {
			t.Error(err)
		}
	})
	st, err := dir.New(filepath.Join(temp, "disk", "archive"), nil)
	if err != nil {
		t.Fatal(err)
	}
	w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
	if err := errors.Join(disk.Fail(rand.New(rand.NewPCG(testenv.Seed(t), 0))), disk.PowerOff(), disk.PowerOn()); err != nil {
		t.Fatal(err)
	}
	plan, err := restore.NewSource(st, "app").Plan(t.Context(), restore.Target{})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(temp, "restored.db")
	if _, err := restore.File(t.Context(), st, plan, path, restore.FileOptions{}); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(path); err != nil || !bytes.Equal(b, w.At(1, 3)) {
		t.Errorf("%d bytes are not the database after transaction 3: %v", len(b), err)
	}
}
