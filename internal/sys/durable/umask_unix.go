//go:build unix

package durable

import (
	"io/fs"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// umaskMu serializes reads of the process's umask that work by setting it temporarily.
var umaskMu sync.Mutex

// umask returns the process's file mode creation mask.
func umask() fs.FileMode {
	if status, err := os.ReadFile("/proc/self/status"); err == nil {
		_, rest, _ := strings.Cut(string(status), "\nUmask:\t")
		digits, _, _ := strings.Cut(rest, "\n")
		if mask, err := strconv.ParseUint(digits, 8, 32); err == nil {
			return fs.FileMode(mask)
		}
	}
	// Without /proc, the mask can be read only by setting it. The temporary value is strict, so that a file
	// that another goroutine creates meanwhile is not exposed.
	umaskMu.Lock()
	defer umaskMu.Unlock()
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	return fs.FileMode(mask)
}
