package worker

import (
	"os/exec"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is how late Linux may wake a sleeping thread of the SQL worker process on a host with one or two
// cores. A value above the default of 50 µs saves CPU time there; see [startProcess].
const timerSlack = 500 * time.Microsecond

// startProcess starts the worker process. On a host with one or two cores, it raises the process's timer slack,
// which lets the kernel prolong short sleeps.
//
// The purpose is to save CPU time. Whenever an idle worker calls SQLite, the Go runtime's monitor thread wakes
// up and polls every 20 µs. For short queries, that polling takes a fifth of the worker's CPU time. Longer
// sleeps mean fewer polls.
//
// The cost is latency. The same monitor thread notices a long SQLite call and moves waiting goroutines to
// another thread. With longer sleeps, those goroutines can wait about a millisecond.
//
// Larger hosts keep the default slack. There the worker uses several processors, and the Go scheduler needs
// precise short sleeps to balance them.
func startProcess(cmd *exec.Cmd) error {
	if runtime.NumCPU() > 2 {
		return cmd.Start()
	}
	// A child process inherits the timer slack of the thread that starts it, so change this thread's slack
	// temporarily. Changing the child's afterwards would need a privilege.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	old, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err == nil && unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) == nil {
		// Restore the thread's timer slack. This cannot fail, because the same prctl has just succeeded.
		defer func() { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(old), 0, 0, 0) }()
	}
	return cmd.Start()
}
