package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// Tmpfs mounts an empty file system of the given size at dir until the test ends, and returns dir. It needs root.
func Tmpfs(t testing.TB, dir string, bytes int64) string {
	t.Helper()
	Extended(t, "mounts a file system")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	options := fmt.Sprintf("size=%d,mode=0700", bytes)
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", options, "tmpfs", dir).CombinedOutput(); err != nil {
		Missing(t, Root, "mount a small file system: %v: %s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("umount", "--lazy", dir).Run() })
	return dir
}
