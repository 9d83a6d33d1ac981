package guard

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// gcPercent is the garbage collection target (GOGC) of the guard process. The guard's heap is small and grows
// slowly, so collections are rare.
const gcPercent = 100

// realTimeLimit is the CPU time in microseconds that a real-time thread may use without blocking
// (RLIMIT_RTTIME). It stops a runaway loop from monopolizing a CPU: the kernel kills the guard process, and the
// node restarts it.
const realTimeLimit = 1_000_000

// prioritize helps the guard process block writers quickly. As far as permitted, it locks the process's memory
// in RAM and raises the calling thread's priority. It returns a summary for the log. The caller must have
// called runtime.LockOSThread.
//
// Other threads keep their normal priority, so that background work does not starve the node. [boostThreads]
// raises their priority when writers must be blocked.
func prioritize() string {
	debug.SetGCPercent(gcPercent)
	var done []string
	for _, one := range []struct {
		what string
		do   func() error
	}{
		{"memory locked", lockMemory},
		{"real-time priority", func() error {
			limit := unix.Rlimit{Cur: realTimeLimit, Max: realTimeLimit}
			if err := unix.Setrlimit(unix.RLIMIT_RTTIME, &limit); err != nil {
				return err
			}
			return setRealTime(0)
		}},
		{"priority", func() error { return unix.Setpriority(unix.PRIO_PROCESS, 0, -20) }},
	} {
		if err := one.do(); err != nil {
			done = append(done, fmt.Sprintf("no %s (%v)", one.what, err))
			continue
		}
		done = append(done, one.what)
	}
	return strings.Join(done, ", ")
}

// boostThreads gives all threads of this process real-time priority, if permitted. Threads that start later
// inherit it. The returned function restores normal priority for every thread except the one that called
// boostThreads.
func boostThreads() (restore func()) {
	_ = everyThread(setRealTime)
	self := unix.Gettid()
	return func() {
		_ = everyThread(func(tid int) error {
			if tid == self {
				return nil
			}
			return unix.SchedSetAttr(tid, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_NORMAL}, 0)
		})
	}
}

// lockMemory locks the process's pages into memory as they are touched. If the memory lock limit applies and
// cannot be lifted, it locks nothing and returns an error, because allocations beyond the limit would fail.
func lockMemory() error {
	if !mayLockAll() {
		all := unix.Rlimit{Cur: math.MaxUint64, Max: math.MaxUint64}
		if err := unix.Setrlimit(unix.RLIMIT_MEMLOCK, &all); err != nil {
			return err
		}
	}
	return unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT)
}

// mayLockAll reports whether the process has CAP_IPC_LOCK, which exempts it from the memory lock limit.
func mayLockAll() bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	return unix.Capget(&header, &data[0]) == nil && data[0].Effective&(1<<unix.CAP_IPC_LOCK) != 0
}

// everyThread calls the do callback with the ID of each thread of this process, including threads that start
// meanwhile. It stops at the first error, unless the error means that the thread has exited.
func everyThread(do func(tid int) error) error {
	seen := map[int]bool{}
	for again := true; again; {
		again = false
		entries, err := filepath.Glob("/proc/self/task/[0-9]*")
		if err != nil {
			return err
		}
		for _, path := range entries {
			tid, err := strconv.Atoi(filepath.Base(path))
			if err != nil || seen[tid] {
				continue
			}
			if err := do(tid); err != nil && !errors.Is(err, unix.ESRCH) {
				return err
			}
			// A thread that was just visited may have started another thread after the list was read. List the
			// threads again until no new ones appear.
			seen[tid], again = true, true
		}
	}
	return nil
}

// setRealTime gives a thread real-time priority. A tid of 0 means the calling thread.
func setRealTime(tid int) error {
	attr := unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_RR, Priority: 1}
	return unix.SchedSetAttr(tid, &attr, 0)
}
