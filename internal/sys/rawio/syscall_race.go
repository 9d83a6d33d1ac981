//go:build linux && race

package rawio

import "syscall"

// The race detector learns from package syscall which buffers the kernel accesses, and that a socket write
// happens before the matching read. With raw calls it would report false races, so this build replaces them.

func sysReceive(fd uintptr, p []byte) (int, syscall.Errno) {
	n, err := syscall.Read(int(fd), p)
	errno, _ := err.(syscall.Errno)
	return n, errno
}

func sysSend(fd uintptr, p []byte) (int, syscall.Errno) {
	n, err := syscall.Write(int(fd), p)
	errno, _ := err.(syscall.Errno)
	return n, errno
}
