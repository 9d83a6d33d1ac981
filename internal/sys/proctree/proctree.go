// Package proctree reads the process table, defines which processes belong to a command that lsnode runs, and stops them.
//
// A command starts in its own process group. Its members are the processes of that group and their descendants,
// including a server that calls setsid, as "php-fpm -F" does. A daemon has left both the group and its parent. It is
// not a member, because it is usually meant to outlive the command, but a tag shows which command started it.
package proctree

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/prometheus/procfs"
)

// Process describes a process or a thread. The zero value means that it does not exist, or is not visible.
type Process struct {
	Name          string
	State         string // as ps shows it, such as "Z" for a zombie
	Parent, Group int
	start         uint64 // distinguishes the processes that have had the same ID
}

// Runs reports whether the process exists and is no zombie. Without an init process, zombies are never reaped.
func (p Process) Runs() bool { return p.State != "" && p.State != "Z" && p.State != "X" }

// Table holds processes by ID.
type Table map[int]Process

// oldestFirst returns the IDs in the order in which the processes have started. The clock is coarse, so the ID breaks a tie.
func (t Table) oldestFirst() []int {
	return slices.SortedFunc(maps.Keys(t), func(a, b int) int { return cmp.Or(cmp.Compare(t[a].start, t[b].start), cmp.Compare(a, b)) })
}

// List returns the visible processes.
func List() Table { return read(procfs.AllProcs()) }

// Threads returns the threads of a process.
func Threads(pid int) Table { return read(procfs.AllThreads(pid)) }

// Get returns one process.
func Get(pid int) Process {
	p, err := procfs.NewProc(pid)
	return read(procfs.Procs{p}, err)[pid]
}

func read(all procfs.Procs, err error) Table {
	table := Table{}
	if err != nil {
		return table
	}
	for _, p := range all {
		if s, err := p.Stat(); err == nil { // otherwise the process has exited
			table[p.PID] = Process{Name: s.Comm, State: s.State, Parent: s.PPID, Group: s.PGRP, start: s.Starttime}
		}
	}
	return table
}

// Members returns the running members of the command with the given process group. The processes in known, which
// may be nil, count as members too, so that an earlier result stays valid when their parents exit.
func (t Table) Members(group int, known Table) Table {
	children := map[int][]int{}
	var queue []int
	for pid, p := range t {
		if earlier, ok := known[pid]; p.Group == group || ok && earlier.start == p.start {
			queue = append(queue, pid)
		} else {
			children[p.Parent] = append(children[p.Parent], pid)
		}
	}
	members := Table{}
	for i := 0; i < len(queue); i++ {
		pid := queue[i]
		queue = append(queue, children[pid]...)
		if t[pid].Runs() {
			members[pid] = t[pid]
		}
	}
	return members
}

// Kill sends SIGKILL to the processes, which must have been listed just before.
func (t Table) Kill() { t.Signal(syscall.SIGKILL) }

// RefusalRemedy is the advice if the kernel refuses a signal.
const RefusalRemedy = "lsnode needs the capability KILL to stop another user's process; " +
	"add it and recreate the container (cap_add in Compose), or stop that process and run it as lsnode's user"

// Signal sends s to the processes, which must have been listed just before. It returns those that this process may not signal.
func (t Table) Signal(s syscall.Signal) (refused Table) {
	refused = Table{}
	for pid, p := range t {
		if errors.Is(syscall.Kill(pid, s), syscall.EPERM) { // any other error means that the process has exited
			refused[pid] = p
		}
	}
	return refused
}

// Example returns the process with the lowest ID, for a message. The table must not be empty.
func (t Table) Example() (pid int, name string) {
	pid = slices.Min(slices.Collect(maps.Keys(t)))
	return pid, t[pid].Name
}

// RefusalError names one of the processes of owner that [Table.Signal] has returned. It returns nil if there is none.
func (t Table) RefusalError(owner string) error {
	if len(t) == 0 {
		return nil
	}
	pid, name := t.Example()
	return fmt.Errorf("cannot signal process %d (%s) of %s: %w", pid, name, owner, syscall.EPERM)
}

// StillRunning returns the processes that have not exited since they were listed.
func (t Table) StillRunning() Table {
	running := Table{}
	for pid, earlier := range t {
		if p := Get(pid); p.Runs() && p.start == earlier.start {
			running[pid] = p
		}
	}
	return running
}
