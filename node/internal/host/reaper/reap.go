// Package reaper does for lsnode as process 1 of a container what an init does: it takes processes
// away that have ended and that nobody waits for, as health checks and shells leave them behind.
package reaper

import (
	"bytes"
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

const (
	// interval is how often it is looked while processes end.
	interval = 250 * time.Millisecond
	// patience is how many looks those survive that lead a process group: such are the
	// processes that lsnode has started itself, and waits for.
	patience = 40
)

// Orphans does that until ctx ends, if this is process 1.
func Orphans(ctx context.Context) {
	if os.Getpid() != 1 {
		return
	}
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGCHLD)
	defer signal.Stop(ended)
	looks := map[int]int{}
	for {
		if len(looks) == 0 {
			select {
			case <-ended:
			case <-ctx.Done():
				return
			}
		}
		looks = look(os.Getpid(), looks, func(pid int) { _, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil) })
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
	}
}

// look has those children of a process taken away that have ended and were there before, and
// returns how often it has seen the others.
func look(parent int, before map[int]int, take func(pid int)) map[int]int {
	now := map[int]int{}
	paths, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			continue // it is gone
		}
		// After the name in parentheses, which may hold any: state, parent, group.
		f := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
		if len(f) < 3 || string(f[0]) != "Z" || string(f[1]) != strconv.Itoa(parent) {
			continue
		}
		name := filepath.Base(filepath.Dir(path))
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		least := 1
		if string(f[2]) == name {
			least = patience
		}
		if now[pid] = before[pid] + 1; now[pid] > least {
			take(pid)
			delete(now, pid)
		}
	}
	return now
}
