package testenv

import (
	"os"
	"path/filepath"
	"strings"
)

// HoldsPOSIXLock reports whether this process has a lock of SQLite's kind on the file at path. It does not open the
// file, because closing it would drop that lock.
func HoldsPOSIXLock(path string) bool {
	file, err := os.Stat(path)
	if err != nil {
		return false
	}
	links, _ := filepath.Glob("/proc/self/fd/*") // the pattern is valid
	for _, link := range links {
		if open, err := os.Stat(link); err == nil && os.SameFile(open, file) {
			info, _ := os.ReadFile("/proc/self/fdinfo/" + filepath.Base(link))
			if strings.Contains(string(info), "POSIX") {
				return true
			}
		}
	}
	return false
}
