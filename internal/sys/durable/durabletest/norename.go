// Package durabletest observes and fails fsyncs, and reruns tests as if on a file system with fewer features, such as NFS.
package durabletest

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"golang.org/x/sys/unix"
)

// WithoutRenameFlags reruns the tests that match the given pattern in a subprocess where renameat2 rejects
// all flags, as it does on NFS and many FUSE file systems.
func WithoutRenameFlags(t *testing.T, tests string) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.v", "-test.run", tests)
	var text []byte
	var filterErr, runErr error
	done := make(chan struct{})
	go func() {
		defer close(done)
		// Never unlock the thread, so that it exits with this goroutine and its seccomp filter affects nothing
		// else.
		runtime.LockOSThread()
		if filterErr = rejectRenameFlags(); filterErr == nil {
			text, runErr = cmd.CombinedOutput()
		}
	}()
	<-done
	if filterErr != nil {
		testenv.Missing(t, testenv.Kernel, "needs seccomp: %v", filterErr)
	}
	if runErr != nil || !strings.Contains(string(text), "--- PASS") {
		t.Errorf("without flags of renameat2: %v\n%s", runErr, text)
	}
}

// rejectRenameFlags installs a seccomp filter that makes renameat2 with flags fail with EINVAL in this
// thread and the processes that it starts.
func rejectRenameFlags() error {
	// offsets of the system call number and of renameat2's flags argument in struct seccomp_data
	const number, flags = 0, 16 + 4*8
	load := func(at uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: at}
	}
	ret := func(what uint32) unix.SockFilter { return unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: what} }
	equal := func(to uint32, yes, no uint8) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: to, Jt: yes, Jf: no}
	}
	filter := []unix.SockFilter{
		load(number), equal(unix.SYS_RENAMEAT2, 0, 3),
		load(flags), equal(0, 1, 0),
		ret(unix.SECCOMP_RET_ERRNO | uint32(unix.EINVAL)),
		ret(unix.SECCOMP_RET_ALLOW),
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	return unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)), 0, 0)
}
