package main

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// usage is the resource use of a set of processes.
type usage struct {
	cpu   time.Duration // user and system time of all threads
	rss   int64         // Memory in bytes (Linux PSS). A shared page is divided among the processes that map it.
	peak  int64         // sum of the peak resident set sizes, in bytes
	files int           // open descriptors
}

// clockTick is the unit of times in /proc/PID/stat. USER_HZ is 100 on every Linux platform that Go
// supports.
const clockTick = 10 * time.Millisecond

// readUsage returns the total resource use of the processes. A process that has exited contributes nothing.
func readUsage(pids ...int) (u usage) {
	for _, pid := range pids {
		dir := "/proc/" + strconv.Itoa(pid)
		u.cpu += cpuTime(read(dir + "/stat"))
		u.rss += kilobytes(field(dir+"/smaps_rollup", "Pss"))
		u.peak += kilobytes(field(dir+"/status", "VmHWM"))
		if entries, err := os.ReadDir(dir + "/fd"); err == nil {
			u.files += len(entries)
		}
	}
	return u
}

// cpuTime returns the user plus system time from the content of /proc/PID/stat.
func cpuTime(stat string) time.Duration { return statTimes(stat, 11) }

// childrenCPUTime is like cpuTime, for the children that the process has waited for.
func childrenCPUTime(stat string) time.Duration { return statTimes(stat, 13) }

// statTimes returns the sum of the user time at an index of /proc/PID/stat and the system time after it. It counts fields
// from the last ")", because the process name in the second field may contain spaces and parentheses.
func statTimes(stat string, index int) time.Duration {
	fields := strings.Fields(stat[bytes.LastIndexByte([]byte(stat), ')')+1:])
	if len(fields) < index+2 {
		return 0
	}
	user, err1 := strconv.ParseInt(fields[index], 10, 64)
	system, err2 := strconv.ParseInt(fields[index+1], 10, 64)
	if err1 != nil || err2 != nil {
		return 0
	}
	return time.Duration(user+system) * clockTick
}

// kilobytes parses a value such as "123 kB" and returns it in bytes.
func kilobytes(text string) (n int64) {
	if _, err := fmt.Sscanf(text, "%d kB", &n); err != nil {
		return 0
	}
	return n << 10
}

// percent returns the CPU use between two samples, in percent of one core.
func percent(before, after usage, elapsed time.Duration) float64 {
	return 100 * float64(after.cpu-before.cpu) / float64(elapsed)
}

const mega = 1 << 20
