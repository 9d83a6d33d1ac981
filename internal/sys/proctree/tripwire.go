package proctree

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// KillOnExit makes the kernel send SIGKILL to a process group when this process exits, even by SIGKILL, or calls kill.
// Pdeathsig would reach only the group's leader.
//
// This process holds both ends of a pipe, each in signal-driven mode with the group as its owner and SIGKILL as its signal.
// Closing either end is an I/O event for the other.
func KillOnExit(group int) (kill func(), err error) {
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return nil, fmt.Errorf("create a pipe: %w", err)
	}
	kill = func() { _, _ = unix.Close(ends[0]), unix.Close(ends[1]) } // the pipe holds no data
	// The owner comes last, so that closing the pipe after an error signals no process.
	for _, setting := range [][2]int{{unix.F_SETSIG, int(unix.SIGKILL)}, {unix.F_SETFL, unix.O_ASYNC}, {unix.F_SETOWN, -group}} {
		_, readErr := unix.FcntlInt(uintptr(ends[0]), setting[0], setting[1])
		_, writeErr := unix.FcntlInt(uintptr(ends[1]), setting[0], setting[1])
		if err := errors.Join(readErr, writeErr); err != nil {
			kill()
			return nil, fmt.Errorf("request a signal for process group %d: %w", group, err)
		}
	}
	return kill, nil
}
