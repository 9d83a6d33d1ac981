// Package clock provides the monotonic clock on which leases are measured. All code that grants, holds or
// waits for a lease must use it.
package clock

import (
	"math"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cluster/lease"
)

// Now reads the lease clock, CLOCK_BOOTTIME. It never jumps and keeps running while the host is suspended.
func Now() time.Duration {
	var ts unix.Timespec
	// The call cannot block and requests check the lease often, so bypass the scheduler with a raw system call.
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		// Linux has had this clock since 2.6.39. Without it, no lease can be granted safely.
		panic("cluster: read CLOCK_BOOTTIME: " + err.Error())
	}
	return time.Duration(ts.Nano())
}

// Wall converts a time on the lease clock to a wall time with a monotonic reading. lease.Forever maps to a
// time in the distant future.
func Wall(at time.Duration) time.Time {
	if at == lease.Forever {
		return time.Unix(math.MaxInt32, 0).AddDate(1000, 0, 0)
	}
	return time.Now().Add(at - Now())
}
