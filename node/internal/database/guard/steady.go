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

// gcPercent has a guard's small heap collected once in a long while.
const gcPercent = 100

// realTimeLimit is for how long a thread with real-time priority may run without
// waiting for anything, in microseconds: by a mistake of ours, that is. The
// guard then ends, and is replaced.
const realTimeLimit = 1_000_000

// steady does what this process is permitted to do so that its watching thread,
// which calls this and stays what it is, comes to its turn whatever else the
// machine does, and says what that was. The other threads, which open databases ahead
// of time, have no hurry: they must not take the processor from the very node that is
// watched. See hurry.
func steady() string {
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
			return realTime(0)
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

// hurry gives every thread the watching one's priority, as far as that is
// permitted, until the returned function is called: those too that wait for a
// lock, or are made meanwhile.
func hurry() (leisure func()) {
	_ = everyThread(realTime)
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

// lockMemory keeps what was once used in memory. It is left alone where only some
// may be locked: what is used beyond that would be refused then.
func lockMemory() error {
	if !mayLockAll() {
		all := unix.Rlimit{Cur: math.MaxUint64, Max: math.MaxUint64}
		if err := unix.Setrlimit(unix.RLIMIT_MEMLOCK, &all); err != nil {
			return err
		}
	}
	return unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT)
}

// mayLockAll tells whether no limit holds for this process.
func mayLockAll() bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	return unix.Capget(&header, &data[0]) == nil && data[0].Effective&(1<<unix.CAP_IPC_LOCK) != 0
}

// everyThread does something to each thread of this process; those that are made
// later take after the one that makes them.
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
			seen[tid], again = true, true // it may have made another one before
		}
	}
	return nil
}

// realTime has a thread run before all ordinary ones; 0 is the caller.
func realTime(tid int) error {
	attr := unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_RR, Priority: 1}
	return unix.SchedSetAttr(tid, &attr, 0)
}
