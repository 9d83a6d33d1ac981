package rootowned

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/lsnode/lsnode/internal/sys/fileaccess"
)

// Preserve calls write, which changes a stopped node's data directory. If root does so for another user's node, Preserve
// then passes the new files to that user, even if write has failed. Files that root owned before stay root's.
func Preserve(dataDir string, write func() error) error {
	// The directory's own owner proves nothing, because a node that runs as root can use any directory.
	var owner syscall.Stat_t
	if !fileaccess.CanGiveAway() || syscall.Stat(filepath.Join(dataDir, "identity.json"), &owner) != nil || owner.Uid == 0 {
		return write()
	}
	dir, err := os.OpenRoot(dataDir) // the node's user must not be able to redirect root with a symbolic link
	if err != nil {
		return err
	}
	defer dir.Close()
	before := filesOfRoot(dir)
	errs := []error{write()}
	for path := range filesOfRoot(dir) {
		if before[path] {
			continue
		}
		if err := dir.Lchown(path, int(owner.Uid), int(owner.Gid)); err != nil {
			errs = append(errs, fmt.Errorf("pass a new file in %s to the node's user: %w", dataDir, err))
		}
	}
	return errors.Join(errs...)
}

// filesOfRoot returns the paths in dir that root owns. It omits files with several hard links, which may lie outside dir too.
func filesOfRoot(dir *os.Root) map[string]bool {
	paths := map[string]bool{}
	_ = fs.WalkDir(dir.FS(), ".", func(path string, _ fs.DirEntry, _ error) error { // root has not written where it cannot read
		if info, err := dir.Lstat(path); err == nil {
			if st := info.Sys().(*syscall.Stat_t); st.Uid == 0 && (info.IsDir() || st.Nlink == 1) {
				paths[path] = true
			}
		}
		return nil
	})
	return paths
}
