package dir

import (
	"os"

	"golang.org/x/sys/unix"
)

// unlockAndClose releases a file lock. Closing alone would leave it held by a child process between fork and exec.
func unlockAndClose(f *os.File) error {
	_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // after a failure, closing releases the lock
	return f.Close()
}
