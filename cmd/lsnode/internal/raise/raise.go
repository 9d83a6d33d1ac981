//go:build linux

// Package raise lets this process die from a signal, or be suspended by one, although it catches that signal.
package raise

import (
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// action has room for the kernel's struct sigaction. Its zero value selects the default action.
type action [8]uint64

// Default performs a signal's default action on this process. It returns when a suspended process continues, or immediately if
// the kernel discards the signal: in process 1, and for SIGTSTP in a process group that no shell could resume.
//
// signal.Reset is no substitute, because it leaves the Go runtime's handler installed.
func Default(s syscall.Signal) {
	runtime.LockOSThread() // a signal to the calling thread takes effect before the system call returns
	defer runtime.UnlockOSThread()
	var previous action
	if setAction(s, new(action), &previous) {
		_ = unix.Tgkill(unix.Getpid(), unix.Gettid(), s) // a thread may always signal itself
		setAction(s, &previous, nil)
	}
}

func setAction(s syscall.Signal, next, previous *action) (ok bool) {
	const maskSize = 8
	_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(next)), uintptr(unsafe.Pointer(previous)),
		maskSize, 0, 0)
	return errno == 0
}
