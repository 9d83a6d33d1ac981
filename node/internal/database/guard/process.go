package guard

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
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
func (p process) kill() error {
	if err := unix.PidfdSendSignal(p.pidfd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("kill process %d: %w", p.pid, err)
	}
	return nil
}

// stopped reports whether the process is suspended by a signal or a debugger.
func (p process) stopped() bool {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.pid))
	if err != nil {
		return false
	}
	// The second field is the command name in parentheses, which may itself contain parentheses.
	rest := text[bytes.LastIndexByte(text, ')')+1:]
	fields := bytes.Fields(rest)
	return len(fields) > 0 && (fields[0][0] == 'T' || fields[0][0] == 't')
}

// blocksWriters reports whether the process holds a database's write lock or recovery lock. The kernel reports
// no owner for an open file description (OFD) lock, so blocksWriters inspects the process's descriptors in
// /proc. It does not open any of the database's files.
func (p process) blocksWriters(database string) bool {
	shm, err := statShm(database)
	if err != nil {
		return false
	}
	dir := fmt.Sprintf("/proc/%d", p.pid)
	entries, err := os.ReadDir(filepath.Join(dir, "fd"))
	if err != nil {
		return false
	}
	for _, e := range entries {
		st, err := os.Stat(filepath.Join(dir, "fd", e.Name())) // follows the link to the open file
		if err != nil || !os.SameFile(st, shm) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, "fdinfo", e.Name()))
		if err != nil {
			continue
		}
		for line := range bytes.Lines(text) {
			if lockCovers(string(line), sqlitefile.LockWrite) || lockCovers(string(line), sqlitefile.LockRecover) {
				return true
			}
		}
	}
	return false
}

// statShm stats a database's -shm file, resolving symbolic links as SQLite does.
func statShm(database string) (os.FileInfo, error) {
	real, err := filepath.EvalSymlinks(database)
	if err != nil {
		return nil, err
	}
	return os.Stat(real + "-shm")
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
