package database

import (
	"fmt"
	"os"
	"runtime"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// bytesRead returns how much work reads on the calling goroutine, according to the kernel.
func bytesRead(t *testing.T, work func()) int {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	total := func() (n int) {
		text, err := os.ReadFile("/proc/thread-self/io")
		if err != nil {
			testenv.Missing(t, testenv.Kernel, "needs I/O accounting: %v", err)
		}
		_, err = fmt.Sscanf(string(text), "rchar: %d", &n)
		testenv.Must(t, err)
		return n
	}
	before := total()
	work()
	return total() - before
}

func TestFirstElectionRepeatsNoSpotCheck(t *testing.T) {
	t.Parallel()
	s := seededIdle(t)
	read := bytesRead(t, func() { s.wantSettled(true, false) })
	if halfSample := 8 * 4096; read > halfSample {
		t.Errorf("the first election read %d bytes, want at most %d", read, halfSample)
	}
}

func TestDamagedSeedFailsItsSpotCheck(t *testing.T) {
	t.Parallel()
	primary, _ := adoptedIdle(t)
	s := newTestNode(t)
	testenv.Must(t, s.d.RestoreReplica(t.Context(), 1, primary.dial(), timelineOf()))
	dbtest.Run(t, "dd", "if=/dev/zero", "of="+s.path, "bs=4096", "seek=50", "count=50", "conv=notrunc")
	if err := s.d.CheckSeeded(t.Context()); err == nil {
		t.Error("CheckSeeded() = nil, want a mismatch")
	}
	s.wantSettled(false, true)
}
