package once

import (
	"bytes"
	"os"

	"github.com/lsnode/lsnode/internal/sys/retained"
	"github.com/lsnode/lsnode/internal/sys/symlink"
)

// isLiveDatabase reports whether the file has SQLite's header and a wal-index. A release's checksum omits every file with
// that header, but this check does not close the file, which would drop this process's locks on it.
func isLiveDatabase(path string) bool {
	path = symlink.Target(path)
	if _, err := os.Lstat(path + "-shm"); err != nil {
		return false
	}
	f, err := retained.Open(path, os.O_RDONLY)
	if err != nil {
		return false
	}
	defer retained.Keep(f, os.O_RDONLY)
	head := make([]byte, len(sqliteMagic))
	_, err = f.ReadAt(head, 0)
	return err == nil && bytes.Equal(head, sqliteMagic)
}
