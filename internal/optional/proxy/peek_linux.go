package proxy

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// wouldBlock reports whether a read from a socket would find neither data nor the end of the stream. The call
// cannot block, so it uses a raw system call, which avoids the Go scheduler's overhead (see package rawio).
func wouldBlock(fd uintptr) bool {
	var b byte
	_, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&b)), 1, unix.MSG_PEEK|unix.MSG_DONTWAIT, 0, 0)
	return errno == unix.EAGAIN
}
