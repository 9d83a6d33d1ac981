package maxprocs

import (
	"time"

	"golang.org/x/sys/unix"
)

// cpuTime returns the CPU time used by all threads of the process.
func cpuTime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ts); err != nil {
		return 0 // not expected: Linux has had this clock since 2.6.12
	}
	return time.Duration(ts.Nano())
}
