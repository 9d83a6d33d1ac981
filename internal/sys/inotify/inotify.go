//go:build linux

// Package inotify reads the events of an inotify descriptor.
package inotify

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxEventSize is the size of an event with the longest name.
const maxEventSize = unix.SizeofInotifyEvent + unix.NAME_MAX + 1

// Drain passes the queued events of the non-blocking descriptor fd to handle, in order. It costs one system call
// if they fit into buf, which must have room for the longest file name.
func Drain(fd int, buf []byte, handle func(wd int32, mask uint32, name string)) error {
	for {
		n, err := read(fd, buf)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.EAGAIN):
			return nil
		case err != nil:
			return fmt.Errorf("read inotify: %w", err)
		}
		// The kernel returns whole events: wd, mask, cookie and len, followed by len bytes of padded name.
		for b := buf[:n]; len(b) > 0; {
			end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(b[12:]))
			name := bytes.TrimRight(b[unix.SizeofInotifyEvent:end], "\x00")
			handle(int32(binary.NativeEndian.Uint32(b)), binary.NativeEndian.Uint32(b[4:]), string(name))
			b = b[end:]
		}
		if n+maxEventSize <= len(buf) { // the queue was empty
			return nil
		}
	}
}

// read is like [unix.Read], but does not notify the Go scheduler. It cannot block, and every proxied request calls it.
// Package rawio explains the cost of that notification.
func read(fd int, buf []byte) (int, error) {
	n, _, errno := unix.RawSyscall(unix.SYS_READ, uintptr(fd), uintptr(unsafe.Pointer(&buf[0])), uintptr(len(buf)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
