//go:build !windows

package listener

import "syscall"

// FileLimitShare returns the process's open file limit divided by shares, clamped to between 1 and 1<<20,
// for use as a connection limit.
func FileLimitShare(shares uint64) int {
	limit := syscall.Rlimit{Cur: 1024} // the usual default, in case Getrlimit fails
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	return int(max(1, min(limit.Cur/shares, 1<<20)))
}
