//go:build unix

package confirm

import (
	"fmt"
	"syscall"
)

// FileID identifies the file at path among all processes of one kernel, as DEVICE:INODE. It returns "" if there is no
// such file. It does not open the file, because closing it would release SQLite's locks.
func FileID(path string) string {
	var st syscall.Stat_t
	if syscall.Stat(path, &st) != nil {
		return ""
	}
	return fmt.Sprintf("%d:%d", st.Dev, st.Ino)
}
