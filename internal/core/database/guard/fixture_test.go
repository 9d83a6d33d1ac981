package guard

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// roleName is the environment variable that makes the test binary act as a fake node instead of running tests.
// Its value configures that node, for example "slow" for a very long lease.
const roleName = "LSNODE_GUARD_TEST"

func TestMain(m *testing.M) {
	runBenchmarkProcess()
	switch {
	case len(os.Args) > 2 && os.Args[1] == "be-guard":
		if err := Watch(os.Args[2], slog.New(slog.NewTextHandler(os.Stderr, nil))); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	case os.Getenv(roleName) != "":
		if err := beNode(os.Getenv(roleName), os.Args[1], os.Args[2]); err != nil {
			fmt.Println("error", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// testTiming has a short lease, so that a hung node is killed soon after its lease deadline.
var testTiming = cluster.Timing{Timing: lease.Timing{Renewal: 50 * time.Millisecond, Lease: 600 * time.Millisecond, Margin: 100 * time.Millisecond}}

// slowTiming makes the guard process block writers ten seconds before the lease deadline, which gives a test
// time to observe them blocked. Its long lease also keeps slow test nodes from being killed as hung, because
// the guard waits several lease durations before killing.
var slowTiming = cluster.Timing{Timing: lease.Timing{Renewal: 50 * time.Millisecond, Lease: 2 * time.Minute, Margin: 10 * time.Second}}

// beNode runs a fake primary with one writable database. It starts a guard, the process that makes the database
// read-only if the primary dies or hangs. It then executes commands from standard input.
//
// By default each lease renewal lasts a minute, so that a busy machine does not let the lease expire. The
// options string may contain:
//   - "slow": use a very long lease and safety margin.
//   - "locked": hold the database's write lock.
//   - "read locks": with "locked", hold read locks 1 to 4 exclusively instead, as during a forced WAL restart.
//   - "reader": hold a shared read lock, as a real node does to keep the WAL from being restarted.
//   - "sole": act as the only voter, whose lease never expires.
//   - "disk full": call [Client.Locked], as a real node does when a full disk keeps it from marking the
//     database read-only.
func beNode(options, dir, path string) error {
	timing := testTiming
	if strings.Contains(options, "slow") {
		timing = slowTiming
	}
	c, err := Open(Config{Command: []string{"/proc/self/exe", "be-guard", dir}, Node: "a", DataDir: dir, Timing: timing, Output: os.Stderr})
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	if strings.Contains(options, "locked") {
		db, err := sqlitedb.Open(ctx, path, sqlitedb.Options{})
		if err != nil {
			return err
		}
		defer db.Close()
		if strings.Contains(options, "read locks") {
			err = sqlitefile.Lock(ctx, db.Shm(), sqlitefile.LockRead(1), sqlitefile.ReadLocks-1, true)
		} else {
			_, err = db.LockWrite(ctx)
		}
		if err != nil {
			return err
		}
	}
	yield := func() error { return nil }
	if strings.Contains(options, "reader") {
		db, err := sqlitedb.Open(ctx, path, sqlitedb.Options{})
		if err != nil {
			return err
		}
		defer db.Close()
		if err := sqlitefile.Lock(ctx, db.Shm(), sqlitefile.LockRead(1), 1, false); err != nil {
			return err
		}
		yield = func() error { return sqlitefile.Unlock(db.Shm(), sqlitefile.LockRead(1), 1) }
	}
	for !c.Status().Alive {
		time.Sleep(time.Millisecond)
	}
	n := &testNode{client: c, ahead: time.Minute, sole: strings.Contains(options, "sole"), yield: yield}
	n.renew()
	if err := c.Opening(Database{Name: "app", Path: path}); err != nil {
		return err
	}
	if strings.Contains(options, "disk full") {
		if err := c.Locked(Database{Name: "app", Path: path}); err != nil {
			return err
		}
	}
	fmt.Println("ready")
	if err := n.serveCommands(os.Stdin); err != nil {
		return err
	}
	if err := c.Closed("app"); err != nil {
		return err
	}
	stop()
	return <-done
}

// testNode renews a lease under the control of a test.
type testNode struct {
	client *Client
	// ahead is how far into the future each lease renewal moves the lease deadline.
	ahead time.Duration
	sole  bool // the lease never expires
	lost  bool // lease renewals have stopped
	// yield releases the node's shared read lock.
	yield func() error
}

func (n *testNode) renew() {
	switch {
	case n.lost:
	case n.sole:
		n.client.Lease(3, forever)
	default:
		n.client.Lease(3, bootTime()+n.ahead)
	}
}

// serveCommands keeps renewing the lease while it executes one command per input line. "renew DURATION" sets
// how long each renewal lasts, "lose" lets the lease expire, "yield" releases the read lock, and "end" returns.
// Other lines are only acknowledged.
func (n *testNode) serveCommands(in io.Reader) error {
	lines := make(chan string)
	go func() { // This goroutine ends at the end of the input or when the process exits.
		defer close(lines)
		for s := bufio.NewScanner(in); s.Scan(); {
			lines <- s.Text()
		}
	}()
	renewing := time.NewTicker(testTiming.Renewal)
	for {
		n.renew()
		var line string
		select {
		case <-renewing.C:
			continue
		case l, ok := <-lines:
			if !ok {
				return errors.New("the test is gone")
			}
			line = l
		}
		switch word, rest, _ := strings.Cut(line, " "); word {
		case "end":
			return nil
		case "renew":
			ahead, err := time.ParseDuration(rest)
			if err != nil {
				return err
			}
			n.ahead = ahead
			n.renew()
		case "yield":
			if err := n.yield(); err != nil {
				return err
			}
		case "lose":
			n.client.Lease(3, bootTime()+testTiming.Margin)
			n.lost = true
		}
		fmt.Println("done")
	}
}

// fixture is a database, a fake node and the node's guard (its watchdog). The node and the guard run as real
// processes.
type fixture struct {
	t     testing.TB
	dir   string
	path  string
	node  *exec.Cmd
	input io.WriteCloser
	out   *bufio.Reader
	page  *page // memory shared by the node and its guard
	ended chan struct{}
}

func newFixture(t *testing.T, options string) *fixture {
	t.Helper()
	testenv.Extended(t, "starts a guard process and waits for real leases")
	testenv.Tool(t, "sqlite3")
	s := &fixture{t: t, dir: t.TempDir(), ended: make(chan struct{})}
	s.path = filepath.Join(s.dir, "app.db")
	s.create()
	if err := os.WriteFile(filepath.Join(s.dir, "lock"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s.node = exec.Command("/proc/self/exe", s.dir, s.path)
	s.node.Env = append(os.Environ(), roleName+"="+options+" node")
	s.node.Stderr = os.Stderr
	var err error
	if s.input, err = s.node.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := s.node.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	s.out = bufio.NewReader(out)
	if err := s.node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.cleanup)
	if line, err := s.out.ReadString('\n'); line != "ready\n" {
		t.Fatalf("node says %q, %v", line, err)
	}
	s.openPage()
	go func() { // fixture.cleanup waits for this goroutine
		_, _ = s.node.Process.Wait() // unlike Cmd.Wait, this does not close the pipes
		close(s.ended)
	}()
	return s
}

// openPage opens the memory that the node shares with its guard process.
func (s *fixture) openPage() {
	s.t.Helper()
	links, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", s.node.Process.Pid))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, link := range links {
		if to, err := os.Readlink(link); err != nil || !strings.HasPrefix(to, "/memfd:") {
			continue
		}
		f, err := os.OpenFile(link, os.O_RDWR, 0)
		if err != nil {
			s.t.Fatal(err)
		}
		if s.page, err = openPage(f); err != nil {
			s.t.Fatal(err)
		}
		return
	}
	s.t.Fatal("the node shares no memory")
}

// cleanup kills the node and waits for the guard, the node's watchdog process, to exit. The guard of a dead
// node can keep running until the node restarts. cleanup fakes a restart to make the guard exit.
func (s *fixture) cleanup() {
	_ = s.node.Process.Kill()
	// If setup failed early, no goroutine is waiting for the node process. Reap it here.
	if s.page == nil {
		_, _ = s.node.Process.Wait()
	} else {
		<-s.ended
		if err := s.page.close(); err != nil {
			s.t.Error(err)
		}
	}
	if err := os.WriteFile(filepath.Join(s.dir, "lock"), []byte("another life"), 0o600); err != nil {
		s.t.Error(err)
	}
	testenv.Eventually(s.t, "the guard leaves", func() bool { return len(s.guards()) == 0 })
}

// guards returns the PIDs of this node's guard processes.
func (s *fixture) guards() (pids []string) {
	paths, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil || len(paths) == 0 {
		s.t.Fatalf("no processes are seen: %v", err)
	}
	for _, path := range paths {
		if line, err := os.ReadFile(path); err == nil && strings.HasSuffix(string(line), "\x00be-guard\x00"+s.dir+"\x00") {
			pids = append(pids, filepath.Base(filepath.Dir(path)))
		}
	}
	return pids
}

func (s *fixture) signal(sig syscall.Signal) {
	s.t.Helper()
	if err := s.node.Process.Signal(sig); err != nil {
		s.t.Fatal(err)
	}
}

// command sends a command to the node and waits until it has been executed. See [testNode.serveCommands].
func (s *fixture) command(line string) {
	s.t.Helper()
	if _, err := fmt.Fprintln(s.input, line); err != nil {
		s.t.Fatalf("tell the node to %s: %v", line, err)
	}
	if answer, err := s.out.ReadString('\n'); answer != "done\n" {
		s.t.Fatalf("told to %s the node says %q, %v", line, answer, err)
	}
}

// wantAlive fails the test unless the node still responds, which proves that it has not been killed.
func (s *fixture) wantAlive() {
	s.t.Helper()
	s.command("answer")
}

// awaitPoll waits until the guard process has begun a new iteration of its polling loop after this call.
func (s *fixture) awaitPoll() {
	s.t.Helper()
	for range 2 { // Wait for two heartbeats, because the first may belong to a poll that started before this call.
		before := s.page.beat()
		testenv.Eventually(s.t, "the guard looks", func() bool { return s.page.beat() != before })
	}
}

// prepared reports whether a guard has the database open.
func (s *fixture) prepared() bool { return s.holdsOpen(s.path + "-shm") }

// holdsOpen reports whether one of the node's guard processes has the file at path open.
func (s *fixture) holdsOpen(path string) bool {
	for _, pid := range s.guards() {
		links, _ := filepath.Glob("/proc/" + pid + "/fd/*")
		for _, link := range links {
			if to, err := os.Readlink(link); err == nil && to == path {
				return true
			}
		}
	}
	return false
}

// realTimeThreads counts the guard threads that have real-time priority.
func (s *fixture) realTimeThreads() (n int) {
	for _, pid := range s.guards() {
		tasks, _ := filepath.Glob("/proc/" + pid + "/task/*")
		for _, task := range tasks {
			if tid, err := strconv.Atoi(filepath.Base(task)); err == nil {
				if attr, err := unix.SchedGetAttr(tid, 0); err == nil && attr.Policy == unix.SCHED_RR {
					n++
				}
			}
		}
	}
	return n
}

// permitted returns 1 if threads of this process may have real-time priority, and 0 otherwise.
func permitted() int {
	got := make(chan int)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		if setRealTime(0) != nil {
			got <- 0
			return
		}
		got <- 1
	}()
	return <-got
}

// locked reports whether the write lock is held as an OFD lock, which lsnode uses and SQLite does not.
func (s *fixture) locked() bool {
	s.t.Helper()
	pid, held := s.writeLockHolder()
	return held && pid == -1
}

// writeLockHolder reports whether the write lock is held, and by which process. See [sqlitefile.Holder].
func (s *fixture) writeLockHolder() (pid int, held bool) {
	s.t.Helper()
	shm, err := os.Open(s.path + "-shm")
	if err != nil {
		s.t.Fatal(err)
	}
	defer shm.Close()
	pid, held, err = sqlitefile.Holder(shm, sqlitefile.LockWrite)
	if err != nil {
		s.t.Fatal(err)
	}
	return pid, held
}

func (s *fixture) dead() bool {
	select {
	case <-s.ended:
		return true
	default:
		return false
	}
}

// sql runs statements in a separate sqlite3 process, which is subject to the guard's and the node's locks.
func (s *fixture) sql(statements string) (string, error) {
	out, err := exec.Command("sqlite3", "-cmd", ".timeout 20", s.path, statements).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// create creates the test database in WAL mode.
func (s *fixture) create() {
	s.t.Helper()
	if out, err := s.sql("PRAGMA journal_mode=WAL; CREATE TABLE item(n)"); err != nil || out != "wal" {
		s.t.Fatalf("make a database: %s, %v", out, err)
	}
}

// Results of a write attempt.
const (
	written  = "written"
	readonly = "readonly" // the database has been made read-only
	busy     = "locked"   // another process holds the write lock
)

// write attempts one INSERT and returns the outcome: "written", "readonly" or "locked". Any other outcome fails
// the test.
func (s *fixture) write() string {
	s.t.Helper()
	out, err := s.sql("INSERT INTO item VALUES(1)")
	if err == nil && out == "" {
		return written
	}
	for _, known := range []string{readonly, busy} {
		if strings.Contains(out, known) {
			return known
		}
	}
	s.t.Fatalf("a write gets %q, %v", out, err)
	return ""
}

func (s *fixture) fenced() bool { s.t.Helper(); return s.write() == readonly }

// wantWritable fails the test unless applications can write.
func (s *fixture) wantWritable(when string) {
	s.t.Helper()
	got := busy
	testenv.Eventually(s.t, when+": a write ends", func() bool { got = s.write(); return got != busy })
	if got != written {
		s.t.Errorf("%s: a write is %s", when, got)
	}
}

// application is a sqlite3 shell with an open write transaction.
type application struct {
	cmd *exec.Cmd
	in  io.WriteCloser
}

func (s *fixture) beginWrite(statement string) *application {
	s.t.Helper()
	// Give the shell a busy timeout, because the test's own checks also take the write lock.
	a := &application{cmd: exec.Command("sqlite3", "-bail", "-cmd", ".timeout 20000", s.path)}
	var err error
	if a.in, err = a.cmd.StdinPipe(); err != nil {
		s.t.Fatal(err)
	}
	out, err := a.cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := a.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = a.cmd.Process.Kill() }) // it may have exited already
	fmt.Fprintf(a.in, "BEGIN IMMEDIATE; %s\n.print begun\n", statement)
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "begun\n" {
		s.t.Fatalf("the application says %q, %v", line, err)
	}
	return a
}

// commit commits the transaction and waits for the shell to exit.
func (a *application) commit(t *testing.T) {
	t.Helper()
	fmt.Fprintln(a.in, "COMMIT;")
	if err := errors.Join(a.in.Close(), a.cmd.Wait()); err != nil {
		t.Error(err)
	}
}
