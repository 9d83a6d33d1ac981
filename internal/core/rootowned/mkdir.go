package rootowned

import (
	"os"
	"path/filepath"
	"syscall"

	"github.com/lsnode/lsnode/internal/sys/fileaccess"
)

// MkdirAll creates a database's directory and its missing parents. Root passes each to its parent's owner and group,
// because the application must create files there.
func MkdirAll(dir string) error {
	if _, err := os.Stat(dir); !os.IsNotExist(err) || !fileaccess.CanGiveAway() {
		return os.MkdirAll(dir, 0o755)
	}
	if err := MkdirAll(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	// The parent's owner could put a link here meanwhile.
	f, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	var parent syscall.Stat_t
	if syscall.Stat(filepath.Dir(dir), &parent) == nil {
		_ = f.Chown(int(parent.Uid), int(parent.Gid)) // a sandbox may deny that even to root
	}
	return f.Close()
}
