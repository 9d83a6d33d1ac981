package main

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// isolateCPUs takes two lists of process IDs. It pins the second list to the last CPU and the first list to all
// other CPUs, until the returned function is called. New child processes inherit the affinity.
func isolateCPUs(rest, isolated []int) (restore func(), err error) {
	var all, last unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return nil, fmt.Errorf("ask for the processors: %w", err)
	}
	if all.Count() < 2 {
		return nil, &skipError{"it needs two processors"}
	}
	others := all
	for cpu := 1023; last.Count() == 0; cpu-- {
		if all.IsSet(cpu) {
			last.Set(cpu)
			others.Clear(cpu)
		}
	}
	setAffinity(&others, rest...)
	setAffinity(&last, isolated...)
	return func() { setAffinity(&all, append(rest, isolated...)...) }, nil
}

// setAffinity pins all threads of the given processes to cpus. It ignores processes that have exited.
func setAffinity(cpus *unix.CPUSet, pids ...int) {
	for _, pid := range pids {
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			_ = unix.SchedSetaffinity(id, cpus)
		}
	}
}
