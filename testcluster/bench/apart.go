package main

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// apart gives the last processor to some processes and all others to the rest, until together is called. What they start
// inherits that.
func apart(rest, some []int) (together func(), err error) {
	var all, last unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return nil, fmt.Errorf("ask for the processors: %w", err)
	}
	if all.Count() < 2 {
		return nil, &unfit{"it needs two processors"}
	}
	others := all
	for cpu := 1023; last.Count() == 0; cpu-- {
		if all.IsSet(cpu) {
			last.Set(cpu)
			others.Clear(cpu)
		}
	}
	confine(&others, rest...)
	confine(&last, some...)
	return func() { confine(&all, append(rest, some...)...) }, nil
}

// confine has all threads of processes run on some processors. Those that have ended are left out.
func confine(cpus *unix.CPUSet, pids ...int) {
	for _, pid := range pids {
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			_ = unix.SchedSetaffinity(id, cpus)
		}
	}
}
