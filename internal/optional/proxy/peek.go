//go:build unix && !linux

package proxy

import "syscall"

// wouldBlock reports whether a read from a non-blocking socket would find neither data nor the end of the
// stream.
func wouldBlock(fd uintptr) bool {
	var b [1]byte
	_, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK)
	return err == syscall.EAGAIN
}
