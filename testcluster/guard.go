package testcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// Guards returns the PIDs of the node's guards, the watchdog processes that make the databases read-only if
// lsnode crashes or hangs. A running node normally has one. The guard of an earlier lsnode process that was
// killed may also linger briefly.
func (n *Node) Guards() []int {
	var pids []int
	entries, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		return nil
	}
	for _, path := range entries {
		text, err := os.ReadFile(path) // fails if the process has exited
		if err != nil {
			continue
		}
		args := bytes.Split(bytes.TrimRight(text, "\x00"), []byte{0})
		if len(args) < 4 || string(args[1]) != "guard" ||
			!slices.ContainsFunc(args[2:], func(a []byte) bool { return string(a) == n.DataDir }) {
			continue
		}
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// Signal sends s to the node's process group, as a supervisor would.
func (n *Node) Signal(s syscall.Signal) error { return n.signal(s) }

// SignalGuards sends a signal to the node's guard (watchdog) processes.
func (n *Node) SignalGuards(s syscall.Signal) error {
	var errs []error
	for _, pid := range n.Guards() {
		if err := syscall.Kill(pid, s); err != nil && !errors.Is(err, syscall.ESRCH) {
			errs = append(errs, fmt.Errorf("signal guard of node %s: %w", n.Name, err))
		}
	}
	return errors.Join(errs...)
}

// AwaitGuard waits until the node reports a live guard (watchdog) process, and returns the guard's PID. It
// ignores the PIDs passed as arguments. Pass the PID of a guard that was just killed, because the node may
// still report it as alive.
func (n *Node) AwaitGuard(ctx context.Context, not ...int) (int, error) {
	s, err := n.WaitFor(ctx, "a guard", func(s Status) bool {
		return s.Guard.State == "alive" && !slices.Contains(not, s.Guard.PID)
	})
	return s.Guard.PID, err
}

// KillGuards sends SIGKILL to the node's guard (watchdog) processes and waits for them to exit. A running node
// then starts a new guard.
func (n *Node) KillGuards() error {
	pids := n.Guards()
	if err := n.SignalGuards(syscall.SIGKILL); err != nil {
		return err
	}
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
		now := n.Guards()
		if !slices.ContainsFunc(pids, func(pid int) bool { return slices.Contains(now, pid) }) {
			return nil
		}
	}
	return fmt.Errorf("kill guards of node %s: %v are there still", n.Name, n.Guards())
}
