package sqlitefile_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const holderEnv = "SQLITEFILE_TEST_HOLDER"

// TestMain also acts as the child process that startHolder runs.
func TestMain(m *testing.M) {
	if off := os.Getenv(holderEnv); off != "" {
		if err := holdLock(os.Args[1], off); err != nil {
			fmt.Fprintln(os.Stderr, "hold lock:", err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// holdLock holds a POSIX lock, the kind that SQLite uses, until standard input is closed.
func holdLock(shm, off string) error {
	f, err := os.OpenFile(shm, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	lock := unix.Flock_t{Type: unix.F_WRLCK, Len: 1}
	if lock.Start, err = strconv.ParseInt(off, 10, 64); err != nil {
		return err
	}
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock); err != nil {
		return err
	}
	fmt.Println("held")
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// startHolder starts a process that holds a POSIX lock until the returned function is called.
func startHolder(t *testing.T, shm string, off int64) func() {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], shm)
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", holderEnv, off))
	cmd.Stderr = os.Stderr
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	stop := sync.OnceFunc(func() { in.Close(); cmd.Wait() })
	t.Cleanup(stop)
	if _, err := io.ReadFull(out, make([]byte, len("held"))); err != nil {
		t.Fatal(err)
	}
	return stop
}

// This package's open file description (OFD) locks and SQLite's POSIX locks exclude each other, even within one
// process.
func TestLockExcludesSQLite(t *testing.T) {
	f := openFiles(t, "4096")
	f.exec(t, "pragma busy_timeout=0")
	ok, err := sqlitefile.TryLock(f.shm, sqlitefile.LockWrite, 1, true)
	if err != nil || !ok {
		t.Fatalf("take the write lock: %v %v", ok, err)
	}
	if _, err := f.conn.ExecContext(context.Background(), "insert into t values(1,1)"); err == nil {
		t.Fatal("SQLite wrote while the write lock was ours")
	}
	if err := sqlitefile.Unlock(f.shm, sqlitefile.LockWrite, 1); err != nil {
		t.Fatal(err)
	}
	f.exec(t, "begin immediate")
	if ok, err := sqlitefile.TryLock(f.shm, sqlitefile.LockWrite, 1, true); err != nil || ok {
		t.Fatalf("take the write lock while SQLite has it: %v %v", ok, err)
	}
	if pid, held, err := sqlitefile.Holder(f.shm, sqlitefile.LockWrite); pid != os.Getpid() || !held || err != nil {
		t.Fatalf("holder %d %v %v, want %d", pid, held, err, os.Getpid())
	}
	f.exec(t, "rollback")
}

// waitForLockWaiter blocks until /proc/locks shows a waiter for a lock on the file.
func waitForLockWaiter(t *testing.T, file *os.File) {
	t.Helper()
	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "a process waits for the lock", func() bool {
		locks, err := os.ReadFile("/proc/locks")
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(locks)) {
			if strings.Contains(line, " -> ") && strings.Contains(line, fmt.Sprintf(":%d ", st.Ino)) {
				return true
			}
		}
		return false
	})
}

func TestLockWaits(t *testing.T) {
	f := openFiles(t, "4096")
	f.exec(t, "begin immediate")
	got := make(chan error, 1)
	go func() { got <- sqlitefile.Lock(t.Context(), f.shm, sqlitefile.LockWrite, 1, true) }()
	waitForLockWaiter(t, f.shm)
	if len(got) > 0 {
		t.Fatalf("lock granted while SQLite has it: %v", <-got)
	}
	f.exec(t, "rollback")
	if err := <-got; err != nil {
		t.Fatal(err)
	}
	if err := sqlitefile.Unlock(f.shm, sqlitefile.LockWrite, 1); err != nil {
		t.Fatal(err)
	}
}

// A canceled Lock leaves neither a held lock nor a waiter in the kernel's queue.
func TestLockGivesUp(t *testing.T) {
	f := openFiles(t, "4096")
	for range 20 {
		f.exec(t, "begin immediate")
		ctx, cancel := context.WithCancel(t.Context())
		got := make(chan error, 1)
		go func() { got <- sqlitefile.Lock(ctx, f.shm, sqlitefile.LockWrite, 1, true) }()
		waitForLockWaiter(t, f.shm)
		cancel()
		if err := <-got; !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v", err)
		}
		f.exec(t, "rollback")
		if _, held, err := sqlitefile.Holder(f.shm, sqlitefile.LockWrite); held || err != nil {
			t.Fatalf("lock held after giving up: %v %v", held, err)
		}
		f.shell(t, "insert into t(v) values('other process')")
	}
}
