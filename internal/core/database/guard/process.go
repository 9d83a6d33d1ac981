package guard

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/proctree"
)

// process identifies the node's process, so that the guard process can monitor and kill it.
type process struct {
	pid   int
	pidfd int // Signals go through this descriptor, so they cannot hit a process that has reused the PID.
}

// dead reports whether the process has exited. It does not block.
func (p process) dead() bool {
	fds := []unix.PollFd{{Fd: int32(p.pidfd), Events: unix.POLLIN}}
	n, err := unix.Poll(fds, 0)
	return err == nil && n > 0 && fds[0].Revents != 0
}

// kill sends SIGKILL to the process.
func (p process) kill() error { return p.signal("kill", unix.SIGKILL) }

// resume sends SIGCONT to the process. That has no effect on a process that a debugger has suspended.
func (p process) resume() error { return p.signal("resume", unix.SIGCONT) }

// signal sends a signal to the process, and succeeds if the process has exited. The error names the given action.
func (p process) signal(action string, signal unix.Signal) error {
	if err := unix.PidfdSendSignal(p.pidfd, signal, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("%s process %d: %w", action, p.pid, err)
	}
	return nil
}

// stopped reports whether the process is suspended by a signal or a debugger.
func (p process) stopped() bool {
	state := proctree.Get(p.pid).State
	return state == "T" || state == "t"
}

// waitsForDisk reports whether a thread of the process is in uninterruptible sleep, as during an fsync or a write to
// a frozen file system.
func (p process) waitsForDisk() bool {
	for _, thread := range proctree.Threads(p.pid) {
		if thread.State == "D" {
			return true
		}
	}
	return false
}

// killCommand kills the application or the job worker with the given process group. It searches for the processes
// outside that group in the background, because reading the process table must not delay a fence.
func (g *guard) killCommand(group int) {
	_ = unix.Kill(-group, unix.SIGKILL) // the group may have exited
	g.notifications.Go(func() { proctree.List().StartedBy(group).Kill() })
}

// fileID identifies a file.
type fileID struct{ device, inode uint64 }

func statID(path string) (fileID, error) {
	var st unix.Stat_t
	err := unix.Stat(path, &st)
	return fileID{uint64(st.Dev), st.Ino}, err
}

// exclusiveLocks returns the -shm files in which the process holds one of the given locks exclusively. The kernel
// reports no owner for an open file description (OFD) lock, so exclusiveLocks inspects the process's descriptors in
// /proc. It does not open any database's files.
func (p process) exclusiveLocks(locks ...int64) map[fileID]bool {
	dir, locked := fmt.Sprintf("/proc/%d", p.pid), map[fileID]bool{}
	entries, _ := os.ReadDir(filepath.Join(dir, "fd")) // a process that has exited holds no locks
	for _, e := range entries {
		text, _ := os.ReadFile(filepath.Join(dir, "fdinfo", e.Name())) // nor does a closed descriptor
		for line := range strings.Lines(string(text)) {
			if !slices.ContainsFunc(locks, func(at int64) bool { return lockCovers(line, at) }) {
				continue
			}
			if id, err := statID(filepath.Join(dir, "fd", e.Name())); err == nil {
				locked[id] = true
			}
		}
	}
	return locked
}

// shmPath returns the path of a database's -shm file, resolving symbolic links as SQLite does.
func shmPath(database string) (string, error) {
	real, err := filepath.EvalSymlinks(database)
	if err != nil {
		return "", err
	}
	return real + "-shm", nil
}

// shmID identifies a database's -shm file.
func shmID(database string) (fileID, error) {
	path, err := shmPath(database)
	if err != nil {
		return fileID{}, err
	}
	return statID(path)
}

// lockCovers reports whether a line of /proc/PID/fdinfo/FD describes an exclusive lock on the byte at the
// given offset. Such a line looks like this:
//
//	lock:	1: OFDLCK ADVISORY  WRITE -1 fe:00:1234 120 120
func lockCovers(line string, at int64) bool {
	text, ok := strings.CutPrefix(line, "lock:")
	if !ok {
		return false
	}
	words := strings.Fields(text)
	if len(words) != 8 || words[3] != "WRITE" {
		return false
	}
	first, err := strconv.ParseInt(words[6], 10, 64)
	if err != nil {
		return false
	}
	if words[7] == "EOF" {
		return first <= at
	}
	last, err := strconv.ParseInt(words[7], 10, 64)
	return err == nil && first <= at && at <= last
}
