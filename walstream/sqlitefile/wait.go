//go:build linux && cgo

package sqlitefile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// #include <errno.h>
// #include <signal.h>
// static void lsnode_wake(int sig) { (void)sig; }
// static int lsnode_wake_signal(void) {
//   struct sigaction sa = {0};
//   sa.sa_handler = lsnode_wake;
//   sa.sa_flags = SA_ONSTACK;
//   sigemptyset(&sa.sa_mask);
//   int sig = SIGRTMIN + 13;
//   return sigaction(sig, &sa, 0) ? -errno : sig;
// }
import "C"

// Lock is like [TryLock] but blocks until the lock is granted. It waits in the kernel instead of polling, so it
// is woken as soon as the holder releases the lock. If ctx is done first, Lock returns ctx's error without
// holding the lock.
//
// Lock interrupts the wait with the signal SIGRTMIN+13. It installs its own handler for that signal, because
// the Go runtime's handlers make the kernel restart the system call.
func Lock(ctx context.Context, shm *os.File, off, n int64, exclusive bool) error {
	if ok, err := TryLock(shm, off, n, exclusive); ok || err != nil {
		return err
	}
	if ctx.Err() != nil {
		return fmt.Errorf("lock byte %d of %s: %w", off, shm.Name(), context.Cause(ctx))
	}
	if vtime.Active() {
		time.Sleep(time.Millisecond)
		return Lock(ctx, shm, off, n, exclusive)
	}
	sig := int(C.lsnode_wake_signal())
	if sig < 0 {
		return fmt.Errorf("lock byte %d of %s: install wake signal: %w", off, shm.Name(), unix.Errno(-sig))
	}
	tids, done := make(chan int, 1), make(chan error, 1)
	// Pin the goroutine to its thread, so that the wake signal can be sent to the thread that is waiting.
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		tids <- unix.Gettid()
		done <- waitLock(ctx, shm, flock(off, n, exclusive))
	}()
	tid := <-tids

	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		err = interrupt(tid, unix.Signal(sig), done)
		if err == nil { // the lock was granted although ctx is done, so release it
			err = errors.Join(ctx.Err(), Unlock(shm, off, n))
		}
	}
	if err != nil {
		return fmt.Errorf("lock byte %d of %s: %w", off, shm.Name(), err)
	}
	return nil
}

// waitLock blocks in the kernel until the lock is granted. To cancel the wait, the caller must cancel ctx and
// then send a signal to the waiting thread. If a signal arrives while ctx is not done, the wait resumes.
func waitLock(ctx context.Context, shm *os.File, lk unix.Flock_t) error {
	for {
		err := fcntl(shm, unix.F_OFD_SETLKW, lk)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// interrupt signals the waiting thread repeatedly until its wait ends. A single signal could be lost by
// arriving just before the thread enters the kernel.
func interrupt(tid int, sig unix.Signal, done <-chan error) error {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for {
		// An error needs no handling. Either the thread has exited and the done channel has its result, or the
		// next tick sends the signal again.
		_ = unix.Tgkill(os.Getpid(), tid, sig)
		select {
		case err := <-done:
			return err
		case <-tick.C:
		}
	}
}
