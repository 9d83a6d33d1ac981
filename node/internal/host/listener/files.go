//go:build !windows

package listener

import "syscall"

// OfFiles returns how many connections are a share of the files that the process may have open: one
// of so many.
func OfFiles(shares uint64) int {
	limit := syscall.Rlimit{Cur: 1024} // as is usual
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	return int(max(1, min(limit.Cur/shares, 1<<20)))
}
