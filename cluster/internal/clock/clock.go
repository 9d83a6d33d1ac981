// Package clock provides the monotonic clock on which leases are measured. Granting, holding and waiting for a
// lease must all use this clock, CLOCK_BOOTTIME.
package clock

import (
	"math"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// Now reads the lease clock, CLOCK_BOOTTIME. It never jumps and keeps running while the host is suspended.
func Now() time.Duration {
	if vtime.Active() {
		return vtime.Uptime()
	}
	var ts unix.Timespec
	// Use a raw system call, which skips the Go scheduler's bookkeeping. Reading the clock cannot block, and
	// requests read it often to check the lease.
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		// Linux has had this clock since 2.6.39. Without it, no lease can be granted safely.
		panic("cluster: read CLOCK_BOOTTIME: " + err.Error())
	}
	return time.Duration(ts.Nano())
}

// Wall converts a time on the lease clock (see [Now]) to a time.Time with a monotonic reading. For
// lease.Forever, it returns a fixed date in the distant future.
func Wall(at time.Duration) time.Time {
	if at == lease.Forever {
		return time.Unix(math.MaxInt32, 0).AddDate(1000, 0, 0)
	}
	return time.Now().Add(at - Now())
}
