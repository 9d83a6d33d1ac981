package proctree

// A command's tag is a very large soft limit for RLIMIT_LOCKS, which Linux does not enforce. Every descendant
// inherits it, and every user can read it. An environment variable would not work, because servers such as PHP-FPM
// overwrite their environment with a process title. A cgroup would require privileges.

import (
	"maps"
	"sync"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// groupBits is the number of low bits of a tag that hold the command's process group. Every process ID fits.
const groupBits = 22

// tagPrefix returns the other bits. They identify the PID namespace, because containers use the same process IDs.
var tagPrefix = sync.OnceValue(func() uint64 {
	var namespace unix.Stat_t
	_ = unix.Stat("/proc/self/ns/pid", &namespace) // a kernel without PID namespaces needs no number
	return 1<<32 | namespace.Ino
})

// Tag tags the leader of a new process group, before it starts other processes. If the limit cannot be set, the
// command's daemons look like unrelated programs. A process that runs one command at a time may tag itself instead.
func Tag(group int) {
	_ = unix.Prlimit(group, unix.RLIMIT_LOCKS, &unix.Rlimit{Cur: tagPrefix()<<groupBits | uint64(group), Max: unix.RLIM_INFINITY}, nil)
}

// Origin returns the process group of the command that started a process, or 0 if the process has no tag.
func Origin(pid int) (group int) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0
	}
	limits, err := p.Limits()
	if err != nil || limits.FileLocks>>groupBits != tagPrefix() {
		return 0
	}
	return int(limits.FileLocks % (1 << groupBits))
}

// StartedBy returns the members and the daemons of a command. After a crash the two are indistinguishable, because the
// members have lost their parent too.
func (t Table) StartedBy(group int) Table {
	if group == 0 { // the origin of every unrelated process, which callers would kill
		return Table{}
	}
	tagged := maps.Clone(t)
	maps.DeleteFunc(tagged, func(pid int, _ Process) bool { return Origin(pid) != group })
	return t.Members(group, tagged)
}

// Daemons returns the running processes that commands with the given process groups have left behind. It relies on
// tags and on known, as in [Table.Members], because an unrelated process may have reused the ID of a group.
func (t Table) Daemons(origins map[int]bool, known Table) Table {
	const noGroup = -1
	roots := Table{}
	maps.Copy(roots, known)
	for pid, p := range t {
		if origins[Origin(pid)] {
			roots[pid] = p
		}
	}
	return t.Members(noGroup, roots)
}
