package worker

import (
	"os/exec"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is how late the kernel may end a sleep of the worker process on a host with at most two cores.
// Linux's default is 50 µs.
const timerSlack = 500 * time.Microsecond

// startProcess starts cmd. On a host with at most two cores, the process gets coarse timers.
//
// Whenever an idle worker calls SQLite, the Go runtime's monitor thread wakes up and polls every 20 µs, which
// costs a fifth of the worker's CPU time for short queries. Timer slack slows that polling down. In return, a
// long statement can delay other requests for about a millisecond before they move to another thread.
//
// On a larger host the worker uses several processors under load, and the scheduler then depends on precise
// short sleeps to balance them.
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
