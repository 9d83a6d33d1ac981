package apply

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// A new replica is private, whatever the umask, unless a mode is configured.
func TestNewReplicaMode(t *testing.T) {
	dir := t.TempDir()
	defer syscall.Umask(syscall.Umask(0o027))
	for want, o := range map[os.FileMode]CreateOptions{0o600: {}, 0o644: {DefaultMode: 0o644}, 0o660: {FileMode: 0o660}} {
		f, err := os.CreateTemp(dir, "")
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if err := setNewOwner(f, filepath.Join(dir, "absent"), o); err != nil {
			t.Fatal(err)
		}
		if info, err := f.Stat(); err != nil || info.Mode() != want {
			t.Errorf("%+v: %v, %v; want mode %v", o, info, err, want)
		}
	}
}
