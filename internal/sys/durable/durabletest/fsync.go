package durabletest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"testing"
	"unsafe"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"golang.org/x/sys/unix"
)

// CheckFsyncs checks that an operation makes exactly the wanted fsyncs, in order, and that it reports the failure of
// each. For every run, prepare receives an empty directory and returns the operation. Only the fsyncs of the
// operation's own goroutine count.
//
// An fsync is described by its path relative to that directory, with "#" for each number. A directory's path is
// followed by its entries at that moment, as in "logs [a b]", which shows whether a rename came first.
func CheckFsyncs(t *testing.T, prepare func(dir string) func() error, want ...string) {
	t.Helper()
	for failing := -1; failing < len(want); failing++ {
		dir, err := filepath.EvalSymlinks(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		err = interceptFsyncs(t, prepare(dir), func(fd int) unix.Errno {
			got = append(got, describe(dir, fd))
			if len(got)-1 == failing {
				return unix.EIO
			}
			return 0
		})
		if failing < 0 && (err != nil || !slices.Equal(got, want)) {
			t.Fatalf("got error %v and the fsyncs\n%q, want\n%q", err, got, want)
		}
		if failing >= 0 && !errors.Is(err, unix.EIO) {
			t.Errorf("the fsync of %q failed, but the operation returned %v", want[failing], err)
		}
	}
}

var digits = regexp.MustCompile(`[A-Z2-7]{26}|\d+`) // the first is a random number in base 32

func describe(dir string, fd int) string {
	path, err := os.Readlink(fmt.Sprint("/proc/self/fd/", fd))
	if err != nil {
		return err.Error()
	}
	text, _ := filepath.Rel(dir, path)
	if entries, err := os.ReadDir(path); err == nil {
		var names []string
		for _, e := range entries {
			names = append(names, e.Name())
		}
		text += fmt.Sprint(" ", names)
	} else if info, err := os.Stat(path); err == nil && info.Size() == 0 {
		text += " (empty)"
	}
	return digits.ReplaceAllString(text, "#")
}

// notification is the kernel's struct seccomp_notif.
type notification struct {
	id   uint64
	_    [24]byte
	args [6]uint64
}

// response is the kernel's struct seccomp_notif_resp.
type response struct {
	id       uint64
	_        int64
	errno, _ int32
}

// interceptFsyncs runs operation on a thread that calls handle instead of fsync and fdatasync.
func interceptFsyncs(t *testing.T, operation func() error, handle func(fd int) unix.Errno) error {
	t.Helper()
	const finished = -1 // an fsync of this descriptor ends the loop below
	var listener uintptr
	results := make(chan error, 2)
	go func() {
		runtime.LockOSThread() // never unlocked, so that no other goroutine gets the filter
		var err error
		listener, err = listenForFsyncs()
		results <- err
		if err == nil {
			results <- operation()
			_ = unix.Fsync(finished)
		}
	}()
	if err := <-results; err != nil {
		testenv.Missing(t, testenv.Kernel, "needs seccomp notifications: %v", err)
	}
	defer unix.Close(int(listener))
	ioctl := func(request uintptr, arg unsafe.Pointer) {
		errno := unix.EINTR
		for errno == unix.EINTR {
			_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, request, uintptr(arg))
		}
		if errno != 0 {
			t.Fatalf("intercept fsync: %v", errno)
		}
	}
	for {
		var n notification
		ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n))
		fd := int(int32(n.args[0]))
		if fd == finished {
			return <-results
		}
		ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response{id: n.id, errno: -int32(handle(fd))}))
	}
}

// listenForFsyncs installs a seccomp filter that passes this thread's fsyncs to the returned descriptor.
func listenForFsyncs() (uintptr, error) {
	// A signal would restart an fsync, which would then count twice.
	var signals unix.Sigset_t
	signals.Val[0] = 1<<(unix.SIGURG-1) | 1<<(unix.SIGCHLD-1) | 1<<(unix.SIGPROF-1) | 1<<(unix.SIGWINCH-1)
	err := errors.Join(unix.PthreadSigmask(unix.SIG_BLOCK, &signals, nil), unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	if err != nil {
		return 0, err
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the system call number
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FSYNC, Jt: 1},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FDATASYNC, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return listener, nil
}
