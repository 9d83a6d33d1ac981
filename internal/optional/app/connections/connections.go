// Package connections determines whether an application may have a SQLite connection that has read a fenced
// database. Such a connection stays read-only after the fence is lifted, unless it has loaded lsnode.so.
//
// The evidence comes from /proc. SQLite opens the -wal file once per connection, before the connection's first read,
// and closes it with the connection. Each descriptor of that file is therefore one connection that has read the
// database, also if a worker has inherited it by a fork, which passes on none of SQLite's locks. lsnode.so marks the
// descriptor of its connection with a lock, while that connection can recover.
//
// Finding no descriptor is evidence only if the right processes were inspected. They must all be readable, one of
// them must listen on a TCP port, and no other process may hold one of SQLite's locks. Otherwise the application may
// run as another user, or in a container that the command only controls.
package connections

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/lsnode/lsnode/internal/sys/proclocks"
	"github.com/lsnode/lsnode/internal/sys/proctree"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// extensionMark ends the line in /proc/PID/fdinfo that shows the lock of lsnode.so; see MARK_OFFSET in reopen.c.
const extensionMark = " 1819504240 1819504240\n"

// Files identifies the files of some databases. It uses inode numbers, because a container has other paths, and
// /proc/locks can show other device numbers than stat. A number that another file system uses too errs on the safe side.
type Files struct {
	wal, shm map[uint64]string // the databases' paths
	replaced map[string]string // the same, by the name under which /proc shows a database file that was replaced
	err      error
}

// FilesOf identifies the databases at the given paths. It opens no file, because closing it would release this
// process's locks.
func FilesOf(paths []string) Files {
	f := Files{wal: map[uint64]string{}, shm: map[uint64]string{}, replaced: map[string]string{}}
	for _, path := range paths {
		if target, err := filepath.EvalSymlinks(path); err == nil { // SQLite puts its files next to the target
			path = target
		}
		f.replaced[path+" (deleted)"], f.replaced[path+"-wal (deleted)"] = path, path
		for suffix, inodes := range map[string]map[uint64]string{"-wal": f.wal, "-shm": f.shm} {
			if number, err := inode(path + suffix); err == nil {
				inodes[number] = path
			} else if !isGone(err) {
				f.err = err
			}
		}
	}
	return f
}

func inode(path string) (uint64, error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	return info.Sys().(*syscall.Stat_t).Ino, nil
}

// isGone reports whether err means that a file does not exist, or that its process has exited.
func isGone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) }

// Inspect examines the application with the given process group; see package proctree. The databases must be
// writable already. If every open connection has loaded lsnode.so, Inspect returns their number. Otherwise, or if it
// cannot tell, the error gives the reason. It returns as soon as ctx is done, even if a read of /proc blocks.
func (f Files) Inspect(ctx context.Context, group int) (recovering int, err error) {
	type result struct {
		recovering int
		err        error
	}
	done := make(chan result, 1)
	go func() { // It only reads, so it may outlive the call.
		recovering, err := f.inspect(ctx, group)
		done <- result{recovering, err}
	}()
	select {
	case r := <-done:
		if r.err == nil || ctx.Err() == nil {
			return r.recovering, r.err
		}
	case <-ctx.Done():
	}
	return 0, errors.New("the inspection of /proc has not finished in time; the host may have very many file locks or open files")
}

func (f Files) inspect(ctx context.Context, group int) (recovering int, err error) {
	if f.err != nil {
		return 0, f.err
	}
	members := proctree.List().Members(group, nil)
	listens := false
	for pid, p := range members {
		marked, sockets, err := f.inspectProcess(pid)
		if err != nil && !isGone(err) {
			return 0, fmt.Errorf("process %d (%s): %w", pid, p.Name, err)
		}
		recovering += marked
		listens = listens || len(sockets) > 0 && (hasListener(pid, "tcp", sockets) || hasListener(pid, "tcp6", sockets))
	}
	if !listens {
		return 0, errors.New("no visible process of the application listens on a TCP port, " +
			"so it may still be starting, or run in a container or as another user")
	}
	return recovering, f.checkLocks(ctx, members)
}

// inspectProcess returns the number of a process's connections with lsnode.so, and the inode numbers of its sockets.
// It fails if the process has another connection.
func (f Files) inspectProcess(pid int) (marked int, sockets map[string]bool, err error) {
	dir := fmt.Sprintf("/proc/%d/", pid)
	descriptors, err := os.ReadDir(dir + "fd")
	if err != nil {
		return 0, nil, err
	}
	sockets = map[string]bool{}
	for _, fd := range descriptors {
		name, err := os.Readlink(dir + "fd/" + fd.Name())
		var number uint64
		if err == nil && strings.HasSuffix(name, "-wal") {
			number, err = inode(dir + "fd/" + fd.Name())
		}
		var info []byte
		if err == nil && f.wal[number] != "" {
			info, err = os.ReadFile(dir + "fdinfo/" + fd.Name())
		}
		switch socket, isSocket := strings.CutPrefix(name, "socket:"); {
		case isGone(err): // closed meanwhile
		case err != nil:
			return 0, nil, err
		case isSocket:
			sockets[strings.Trim(socket, "[]")] = true
		case f.replaced[name] != "":
			return 0, nil, fmt.Errorf("has an earlier file of %s open", f.replaced[name])
		case strings.Contains(string(info), extensionMark):
			marked++
		case f.wal[number] != "":
			return 0, nil, fmt.Errorf("keeps a connection to %s open", f.wal[number])
		}
	}
	return marked, sockets, nil
}

// hasListener reports whether one of a process's sockets is listening, according to the given table in /proc/PID/net.
func hasListener(pid int, table string, sockets map[string]bool) bool {
	file, err := os.Open(fmt.Sprintf("/proc/%d/net/%s", pid, table))
	if err != nil {
		return false
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	for lines.Scan(); lines.Scan(); { // the first line is the heading
		const state, inode, listening = 3, 9, "0A"
		fields := strings.Fields(lines.Text())
		if len(fields) <= inode || fields[state] != listening { // the kernel lists the listeners first
			return false
		}
		if sockets[fields[inode]] {
			return true
		}
	}
	return false
}

// checkLocks fails if a process outside the application and lsnode has a connection. SQLite locks the -shm file for as
// long as a process has one, and /proc/locks shows the locks of all users. checkLocks also fails if the application has
// an open transaction, such as an unfinished SELECT, in which lsnode.so cannot make the connection writable.
func (f Files) checkLocks(ctx context.Context, members proctree.Table) error {
	locks, err := proclocks.List(ctx)
	if err != nil {
		return err
	}
	for lock := range locks {
		pid := lock.PID
		switch path := f.shm[lock.Inode]; {
		case path == "" || lock.Kind != "POSIX":
		case members[pid].Runs():
			if lock.Start != sqlitefile.LockDMS {
				return fmt.Errorf("process %d (%s): keeps a transaction on %s open", pid, members[pid].Name, path)
			}
		case !isOwn(pid, proctree.Get(pid)):
			return fmt.Errorf("process %d has %s open, and may belong to the application", pid, path)
		}
	}
	return nil
}

// isOwn reports whether a process is lsnode or one of its helpers, such as the SQL worker. As PID 1, lsnode is also
// the parent of the application's daemons.
func isOwn(pid int, p proctree.Process) bool {
	return pid == os.Getpid() || p.Parent == os.Getpid() && proctree.Origin(pid) == 0
}
