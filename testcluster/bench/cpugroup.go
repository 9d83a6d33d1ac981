package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/shellword"
)

const cgroupRoot = "/sys/fs/cgroup"

// quotaPeriod is the period over which the kernel enforces a cpuGroup's quota. It is a fifth of the default, so that a
// group behaves like a slow processor, and not like a fast one that often stalls.
const quotaPeriod = 20 * time.Millisecond

// cpuGroup is a cgroup whose processes share a fraction of a core. It stands for one host.
type cpuGroup struct{ dir string }

// newCPUGroup creates a group with a quota of the given number of cores, under cgroup v1 or v2. It returns a [skipError]
// if this process cannot create cgroups. The caller must remove the group.
func newCPUGroup(name string, cores float64) (cpuGroup, error) {
	period := quotaPeriod.Microseconds()
	quota := int64(cores * float64(period))
	parent := cgroupRoot + "/cpu"
	limits := [][2]string{{"cpu.cfs_period_us", fmt.Sprint(period)}, {"cpu.cfs_quota_us", fmt.Sprint(quota)}}
	if slices.Contains(strings.Fields(read(cgroupRoot+"/cgroup.subtree_control")), "cpu") {
		parent, limits = cgroupRoot, [][2]string{{"cpu.max", fmt.Sprint(quota, period)}}
	}
	g := cpuGroup{filepath.Join(parent, fmt.Sprintf("lsnode-bench-%d-%s", os.Getpid(), name))}
	if err := os.Mkdir(g.dir, 0o755); err != nil {
		return g, &skipError{"CPU quotas need root and the cgroup controller cpu: " + err.Error()}
	}
	for _, limit := range limits {
		if err := os.WriteFile(filepath.Join(g.dir, limit[0]), []byte(limit[1]), 0); err != nil {
			return g, errors.Join(fmt.Errorf("set the CPU quota: %w", err), g.remove())
		}
	}
	return g, nil
}

// wrap writes a script to path that runs program in the group, with the script's arguments.
func (g cpuGroup) wrap(path, program string) error {
	script := fmt.Sprintf("#!/bin/sh\necho $$ >%s && exec %s \"$@\"\n", shellword.Quote(g.dir+"/cgroup.procs"), shellword.Quote(program))
	return os.WriteFile(path, []byte(script), 0o755)
}

// add moves running processes into the group.
func (g cpuGroup) add(pids []int) (err error) {
	for _, pid := range pids {
		err = errors.Join(err, os.WriteFile(g.dir+"/cgroup.procs", []byte(strconv.Itoa(pid)), 0))
	}
	return err
}

// parent returns the group that contains g, and has no quota.
func (g cpuGroup) parent() cpuGroup { return cpuGroup{filepath.Dir(g.dir)} }

// remove kills the group's remaining processes, such as a server's workers, and removes the group.
func (g cpuGroup) remove() error {
	for limit := time.Now().Add(30 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		for _, field := range strings.Fields(read(g.dir + "/cgroup.procs")) {
			// A process in another PID namespace is listed as 0, which would signal this process's own group.
			if pid, _ := strconv.Atoi(field); pid > 0 {
				_ = syscall.Kill(pid, syscall.SIGKILL) // may have exited already
			}
		}
		if err := os.Remove(g.dir); !errors.Is(err, syscall.EBUSY) || time.Now().After(limit) {
			return err
		}
	}
}
