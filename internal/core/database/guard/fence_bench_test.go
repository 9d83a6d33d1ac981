package guard

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

var (
	busyProcesses = flag.Int("busy", 16, "BenchmarkFence: number of processes that compete for the CPU")
	guardBy       = flag.String("guard-by", "", "BenchmarkFence: command that starts the guard, such as setpriv with flags")
)

// fencedDatabases is the number of databases that the benchmark's guard has to lock.
const fencedDatabases = 3

// BenchmarkFence measures how soon the guard (a node's watchdog process) locks writers out of all databases
// after the node is suspended or killed. Applications write at full speed, and the machine is busy. The node is
// a stub that only renews its lease, and the benchmark reads the exact lease deadline from the node's shared
// memory.
//
// After SIGSTOP the delay counts from the lease deadline, and is negative if the guard was early. It should
// stay below the lease's safety margin, which is reported as margin-ms. After SIGKILL the delay counts from the
// signal, and should stay below five times that margin. The benchmark does not enforce these limits.
func BenchmarkFence(b *testing.B) {
	for range *busyProcesses {
		cmd := benchmarkProcess("be-busy")
		if err := cmd.Start(); err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	}
	for _, sig := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
		b.Run(unix.SignalName(sig), func(b *testing.B) {
			rng := rand.New(rand.NewPCG(1, 2))
			var delays []time.Duration
			for b.Loop() {
				delays = append(delays, fenceOnce(b, sig, rng))
			}
			slices.Sort(delays)
			b.ReportMetric(0, "ns/op") // Suppress ns/op, which would mostly measure setup.
			b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "p50-ms")
			b.ReportMetric(delays[len(delays)-1].Seconds()*1000, "max-ms")
			b.ReportMetric(cluster.TimingLAN().Margin.Seconds()*1000, "margin-ms")
		})
	}
}

// fenceOnce starts a node and some applications that write to its databases. It sends sig to the node and
// returns how long it took to lock the writers out. If sig is SIGKILL, the time counts from the kill. Otherwise
// it counts from the lease deadline.
func fenceOnce(b *testing.B, sig syscall.Signal, rng *rand.Rand) time.Duration {
	s := &fixture{t: b, dir: b.TempDir(), ended: make(chan struct{})}
	var paths []string
	var writers []*app.Child
	for i := range fencedDatabases {
		path := filepath.Join(s.dir, fmt.Sprintf("d%d.db", i))
		writer := startWriter(b, path)
		defer writer.Kill()
		paths, writers = append(paths, path), append(writers, writer)
	}
	s.startRenewingNode(paths)
	defer s.cleanup()

	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	awaitWriters := func(what string, ok func(app.Report) bool) {
		for _, writer := range writers {
			if _, err := writer.WaitFor(ctx, what, ok); err != nil {
				b.Fatal(err)
			}
		}
	}
	awaitWriters("commits", func(r app.Report) bool { return r.Count > 20 })
	// Send the signal at a random time relative to the lease renewals.
	time.Sleep(time.Duration(rng.Int64N(int64(300 * time.Millisecond))))
	signaled, locked := s.signalAndAwaitLocks(ctx, sig, paths)
	awaitWriters("a rejected write", func(r app.Report) bool { return r.Refused > 0 })
	if sig == syscall.SIGKILL {
		return locked - signaled
	}
	return locked - s.page.get().deadline
}

// startWriter creates a database and starts an application that commits to it at full speed.
func startWriter(b *testing.B, path string) *app.Child {
	apps, err := app.Self()
	if err != nil {
		b.Fatal(err)
	}
	if err := app.Prepare(path, 100); err != nil {
		b.Fatal(err)
	}
	writer, err := apps.Start("bank", "--db", path, "--reopen", "--rate", "0", "--every", "50ms")
	if err != nil {
		b.Fatal(err)
	}
	return writer
}

// startRenewingNode starts a stub node that only renews its lease (see [beRenewingNode]), and waits until the
// node's guard process is alive.
func (s *fixture) startRenewingNode(paths []string) {
	if err := os.WriteFile(filepath.Join(s.dir, "lock"), nil, 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.node = benchmarkProcess(append([]string{"be-renewing-node", *guardBy, s.dir}, paths...)...)
	out, err := s.node.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := s.node.Start(); err != nil {
		s.t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		s.cleanup()
		s.t.Fatalf("start node: got %q, %v", line, err)
	}
	s.openPage()
	go func() { // fixture.cleanup waits for this goroutine
		_ = s.node.Wait()
		close(s.ended)
	}()
}

// signalAndAwaitLocks sends sig to the node, and polls until the node's guard process has taken the write lock
// of each database. It returns the time of the signal and the time at which it saw the last lock, both on
// CLOCK_BOOTTIME. It polls with real-time priority if permitted, so that its own scheduling delay does not
// inflate the measurement.
func (s *fixture) signalAndAwaitLocks(ctx context.Context, sig syscall.Signal, paths []string) (signaled, locked time.Duration) {
	runtime.LockOSThread()
	_ = unix.SchedSetAttr(0, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_RR, Priority: 2}, 0)
	defer func() {
		_ = unix.SchedSetAttr(0, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_NORMAL}, 0)
		runtime.UnlockOSThread()
	}()
	var unlocked []*os.File
	for _, path := range paths {
		shm, err := os.Open(path + "-shm")
		if err != nil {
			s.t.Fatal(err)
		}
		defer shm.Close()
		unlocked = append(unlocked, shm)
	}
	signaled = bootTime()
	s.signal(sig)
	for pause := unix.NsecToTimespec(int64(100 * time.Microsecond)); ctx.Err() == nil; _ = unix.Nanosleep(&pause, nil) {
		unlocked = slices.DeleteFunc(unlocked, func(shm *os.File) bool {
			pid, held, err := sqlitefile.Holder(shm, sqlitefile.LockWrite)
			if err != nil {
				s.t.Fatal(err)
			}
			// PID -1 means an open file description (OFD) lock, which applications do not use. So the lock
			// holder is the guard, the process under test.
			return held && pid == -1
		})
		if len(unlocked) == 0 {
			return signaled, bootTime()
		}
	}
	s.t.Fatalf("the guard has not locked %d databases: %v", len(unlocked), ctx.Err())
	return 0, 0
}

// benchmarkProcess returns a command that runs this binary in one of the roles of [runBenchmarkProcess].
// The child is killed when its parent exits.
func benchmarkProcess(args ...string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// runBenchmarkProcess checks whether BenchmarkFence started this process as an application, a CPU hog or a stub
// node. If so, it plays that role and exits. Otherwise it returns.
func runBenchmarkProcess() {
	switch {
	case os.Getenv(app.EnvName) != "":
		os.Exit(app.Main(os.Args[1:], os.Stdout, os.Stderr))
	case len(os.Args) == 2 && os.Args[1] == "be-busy":
		// The benchmark kills this process long before the hour is over.
		for start := time.Now(); time.Since(start) < time.Hour; {
		}
		os.Exit(0)
	case len(os.Args) > 4 && os.Args[1] == "be-renewing-node":
		fmt.Println("error", beRenewingNode(strings.Fields(os.Args[2]), os.Args[3], os.Args[4:]))
		os.Exit(1)
	}
}

// beRenewingNode acts as a stub node. It starts a guard (watchdog) process, registers the databases, and renews
// a lease with LAN timing until it is killed. It prints "ready" when the guard is alive. The wrapper argument
// is an optional prefix for the guard's command line.
func beRenewingNode(wrapper []string, dir string, paths []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	timing := cluster.TimingLAN()
	c, err := Open(Config{Command: append(wrapper, self, "be-guard", dir), Node: "a", DataDir: dir, Timing: timing})
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- c.Run(context.Background()) }()
	renew := func() { c.Lease(1, bootTime()+timing.Lease-timing.Margin) }
	renew()
	for _, path := range paths {
		if err := c.Opening(Database{Name: filepath.Base(path), Path: path}); err != nil {
			return err
		}
	}
	renewals := time.Tick(timing.Renewal)
	for ready := false; ; renew() {
		if !ready && c.Status().Alive {
			ready = true
			fmt.Println("ready")
		}
		select {
		case <-renewals:
		case err := <-ended:
			return err
		}
	}
}
