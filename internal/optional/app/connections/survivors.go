package connections

import (
	"context"
	"errors"
	"maps"
	"os"
	"sync"

	"github.com/lsnode/lsnode/internal/sys/proclocks"
	"github.com/lsnode/lsnode/internal/sys/proctree"
)

// Survivors returns the processes that a restart of the application has not affected: the daemons of commands that
// have exited, and other programs.
func Survivors() (daemons, others proctree.Table) {
	all := proctree.List()
	daemons, others = proctree.Table{}, proctree.Table{}
	for pid, p := range all {
		switch origin := proctree.Origin(pid); {
		case origin != 0 && !all[origin].Runs():
			daemons[pid] = p
		case origin == 0 && !isOwn(pid, p):
			others[pid] = p
		}
	}
	return daemons, others
}

// Connected returns those of the given processes that have a connection which does not recover from a fence. If it
// cannot inspect a daemon, it consults /proc/locks. It does not do so for other programs, because reading that file
// delays every file lock on the host.
func (f Files) Connected(ctx context.Context, processes proctree.Table) proctree.Table {
	connected := maps.Clone(processes)
	holders := sync.OnceValue(func() map[int]bool { return f.lockHolders(ctx) })
	maps.DeleteFunc(connected, func(pid int, _ proctree.Process) bool {
		_, _, err := f.inspectProcess(pid)
		if errors.Is(err, os.ErrPermission) {
			return proctree.Origin(pid) == 0 || !holders()[pid]
		}
		return err == nil || isGone(err)
	})
	return connected
}

// lockHolders returns the processes, of any user, whose locks show that they have a connection.
func (f Files) lockHolders(ctx context.Context) map[int]bool {
	holders := map[int]bool{}
	if locks, err := proclocks.List(ctx); err == nil {
		for lock := range locks {
			if f.shm[lock.Inode] != "" && lock.Kind == "POSIX" {
				holders[lock.PID] = true
			}
		}
	}
	return holders
}
