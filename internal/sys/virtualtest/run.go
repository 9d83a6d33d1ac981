// Package virtualtest runs tests of real nodes in virtual time, on a network in memory. Timeouts take no real time,
// and a busy machine cannot make a lease expire. Files, SQLite, TLS, Raft, memberlist and NATS are real.
//
// Computation and disk access take no virtual time, and goroutines are scheduled as usual, so no two runs are
// exactly alike. Long-running child processes do not work, because they live in real time.
package virtualtest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

func init() {
	// Only virtual time lacks a monotonic reading. Run verifies this.
	vtime.InBubble = func() bool { now := time.Now(); return now == now.Round(0) }
	go func() {
		for do := range outside {
			go do()
		}
	}()
}

var networks sync.Map // from *testing.T to *Network

// Run runs test in virtual time, in parallel with other tests. The test cannot have subtests, and must stop all its
// goroutines.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	var ticks atomic.Int64
	done := make(chan struct{})
	defer close(done)
	bubble := new(atomic.Value)
	go watch(t.Name(), bubble, &ticks, done)
	today := time.Now().Round(0)
	synctest.Test(t, func(t *testing.T) {
		if !vtime.Active() {
			t.Fatal("cannot detect virtual time with this version of Go")
		}
		bubble.Store(bubbleOf(stacks(false)))
		time.Sleep(time.Until(today)) // certificates and the timestamps of files need a plausible date
		var tick func()
		tick = func() {
			// Time waits while another test forks, because the child briefly shares this test's file locks.
			syscall.ForkLock.RLock()
			defer syscall.ForkLock.RUnlock()
			ticks.Add(1)
			time.AfterFunc(time.Second, tick)
		}
		tick()
		n := newNetwork()
		networks.Store(t, n)
		t.Cleanup(func() {
			networks.Delete(t)
			n.local.Kill()
			time.Sleep(2 * time.Minute) // lets the libraries' last goroutines time out
		})
		test(t)
	})
}

// RunSub is like [Run] for a new subtest of t.
func RunSub(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { Run(t, test) })
}

// NetworkOf returns the network of a test that [Run] has started.
func NetworkOf(t testing.TB) *Network {
	n, ok := networks.Load(t)
	if !ok {
		t.Fatal("this test must be started with virtualtest.Run")
	}
	return n.(*Network)
}

// Context returns t.Context. In virtual time, it carries a process on the host 127.0.0.1 as its network.
func Context(t testing.TB) context.Context {
	if !vtime.Active() {
		return t.Context()
	}
	return network.With(t.Context(), NetworkOf(t).local)
}

// Listen opens a free TCP port on 127.0.0.1 in the network of [Context], until the test ends.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := network.From(Context(t)).Listen(t.Context(), net.ListenConfig{}, "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() }) // the test may have closed it
	return l
}

// HTTPClient returns a client on the network of [Context].
func HTTPClient(t testing.TB) *http.Client {
	sockets := network.From(Context(t))
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return sockets.Dial(ctx, net.Dialer{}, address)
	}}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// outside receives the functions to run outside any test's virtual time.
var outside = make(chan func())

// InRealTime calls do, which waits for a child process. If that takes long, virtual time continues at about real speed,
// because the child may be waiting for a node's file lock.
func InRealTime(do func()) {
	if !vtime.Active() {
		do()
		return
	}
	var done atomic.Bool
	outside <- func() { do(); done.Store(true) }
	for naps := 0; !done.Load(); naps++ {
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 1e6}, nil) // waking early is fine
		if naps > 500 {
			time.Sleep(time.Millisecond)
		}
	}
}

// TempDir is like t.TempDir, but prefers a file system in memory, where fsync costs nothing.
func TempDir(t testing.TB) string {
	const shm = "/dev/shm"
	var fs unix.Statfs_t
	if unix.Statfs(shm, &fs) != nil || fs.Bavail*uint64(fs.Bsize) < 1<<30 {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(shm, "lsnode-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // a leftover does not fail the test
	return dir
}

// watch ends the process with an explanation if a mutex has stopped a test's virtual time. The test would otherwise
// hang until the timeout of "go test". A slow machine does not trigger it, because a goroutine is runnable then.
func watch(name string, bubble *atomic.Value, ticks *atomic.Int64, done <-chan struct{}) {
	for last, before := int64(-1), ""; ; {
		select {
		case <-done:
			return
		case <-time.After(5 * time.Second):
		}
		if now := ticks.Load(); now != last || now == 0 {
			last, before = now, ""
			continue
		}
		waiters := mutexWaiters(stacks(true), bubble.Load().(string))
		if waiters != "" && waiters == before {
			panic(fmt.Sprintf("%s: virtual time has stopped; if this lock is held while time passes, "+
				"make it a vtime.Mutex:\n\n%s", name, waiters))
		}
		before = waiters
	}
}

// mutexWaiters returns the stacks of a bubble's goroutines that wait for a mutex, or "" if any goroutine of the bubble
// can continue in real time.
func mutexWaiters(dump, bubble string) (waiters string) {
	for stack := range strings.SplitSeq(dump, "\n\n") {
		switch header, _, _ := strings.Cut(stack, "\n"); {
		case bubbleOf(header) != bubble, strings.Contains(header, "(durable)"):
		case strings.Contains(header, "Mutex."):
			waiters += stack + "\n\n"
		default:
			return ""
		}
	}
	return waiters
}

// bubbleOf returns the number of the bubble in a goroutine's stack trace.
func bubbleOf(stack string) string {
	_, rest, _ := strings.Cut(stack, "synctest bubble ")
	return strings.TrimSuffix(rest, strings.TrimLeft(rest, "0123456789"))
}

func stacks(all bool) string {
	for size := 4 << 10; ; size *= 16 {
		b := make([]byte, size)
		if n := runtime.Stack(b, all); n < size {
			return string(b[:n])
		}
	}
}
