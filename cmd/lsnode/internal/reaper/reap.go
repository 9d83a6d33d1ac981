// Package reaper reaps zombie processes when lsnode runs as PID 1 in a container, as an init process would.
// Health checks and shells leave such orphans behind.
package reaper

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/proctree"
)

const (
	// interval is the time between scans of /proc while unreaped zombie processes exist.
	interval = 250 * time.Millisecond
	// leaderGraceScans delays the reaping of a zombie that is a process group leader, by this many scans of
	// /proc. Such a zombie may be one of the node's own child processes, which the node waits for itself.
	// Reaping it first would make that wait fail.
	leaderGraceScans = 40
)

// Orphans reaps orphaned zombies until ctx is canceled. It returns immediately unless this process is PID
// 1.
func Orphans(ctx context.Context) {
	if os.Getpid() != 1 {
		return
	}
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGCHLD)
	defer signal.Stop(ended)
	seen := map[int]int{}
	for {
		if len(seen) == 0 {
			select {
			case <-ended:
			case <-ctx.Done():
				return
			}
		}
		seen = scan(os.Getpid(), seen, func(pid int) { _, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil) })
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
	}
}

// scan looks in /proc for zombie children of the given process. It reaps only those that earlier scans have
// also seen, so that code waiting for a child can collect it first.
//
// The result maps each zombie's PID to the number of scans that have seen it. The caller must pass that map to
// the next call.
func scan(parent int, before map[int]int, reap func(pid int)) map[int]int {
	now := map[int]int{}
	for pid, p := range proctree.List() {
		if p.State != "Z" || p.Parent != parent {
			continue
		}
		grace := 1
		if p.Group == pid {
			grace = leaderGraceScans
		}
		if now[pid] = before[pid] + 1; now[pid] > grace {
			reap(pid)
			delete(now, pid)
		}
	}
	return now
}
