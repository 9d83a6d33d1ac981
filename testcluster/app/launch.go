package app

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// EnvName is the environment variable that makes a test binary run an application instead of its tests.
const EnvName = "LSNODE_TESTCLUSTER_APP"

// Report describes an application's progress. The application prints it as one line of JSON at startup,
// periodically, and when it exits.
type Report struct {
	App   string `json:"app"`
	Done  bool   `json:"done,omitempty"` // set in the final report
	Count int64  `json:"count"`          // successful operations: commits, reads, probes or rows, depending on the application
	// Seq measures progress: it is the highest sequence number or row ID written or seen. The "reader" and
	// "hold" applications observe several writers, so they add up each writer's highest number.
	Seq int64 `json:"seq,omitempty"`
	// First is the [Clock] time of the first successful operation, such as a commit or a read. Some
	// applications clear it after a restart or a rejected write, so that it shows when work resumed.
	//
	// Some benchmark workloads store their start time here instead. Applications that do not track the time
	// leave it at zero.
	First int64 `json:"first,omitempty"`
	// Last is the [Clock] time of the latest successful operation. For the "load" application, it is the end
	// time. Some applications leave it at zero.
	Last     int64 `json:"last,omitempty"`
	Refused  int64 `json:"refused,omitempty"`  // write attempts that were rejected, usually because the database was read-only
	Failed   int64 `json:"failed,omitempty"`   // commits or checkpoints that failed, usually with a disk error
	Restarts int64 `json:"restarts,omitempty"` // restarts of a supervised application
	Synced   int64 `json:"synced,omitempty"`   // commits confirmed as durable on a quorum
	Busy     int64 `json:"busy,omitempty"`     // attempts that failed with "busy" or "locked"
	// Unseen counts commits made through the SQL function lsnode_exec that were not yet visible in the local
	// database when the function returned.
	Unseen  int64  `json:"unseen,omitempty"`
	Slowest int64  `json:"slowest,omitempty"` // duration of the slowest successful operation, in nanoseconds
	Slow    int64  `json:"slow,omitempty"`    // successful operations that took longer than --limit
	Error   string `json:"error,omitempty"`   // the error or failed check that ended the run
	// Values holds the samples of a benchmark workload, in nanoseconds. Each workload documents their meaning.
	Values []int64 `json:"values,omitempty"`
}

// Launcher starts test applications as child processes. Path is the binary to run. Args are passed before
// the application's name and flags. The child inherits this process's environment plus Env.
type Launcher struct {
	Path string
	Args []string
	Env  []string
}

// Self returns a Launcher for the current binary, which must call [Main] when [EnvName] is set.
func Self() (Launcher, error) {
	path, err := os.Executable()
	if err != nil {
		return Launcher{}, fmt.Errorf("find this program: %w", err)
	}
	return Launcher{Path: path, Env: []string{EnvName + "=1"}}, nil
}

// Child is a running application. It is safe for concurrent use.
type Child struct {
	cmd     *exec.Cmd
	stderr  *tail
	started chan struct{} // closed after the first report or on exit
	exited  chan struct{} // closed once the process has exited and its output is read

	mu      sync.Mutex
	last    Report        // the application's latest report; guarded by mu
	updated chan struct{} // closed and replaced with each report; guarded by mu
	err     error         // why the application failed, or nil; guarded by mu until exited is closed
}

// Start starts the named application and returns once it has printed its first report or exited. If the
// calling process dies, the kernel kills the application.
func (l Launcher) Start(name string, args ...string) (*Child, error) {
	argv := append(append(append([]string{}, l.Args...), name), args...)
	c := &Child{cmd: exec.Command(l.Path, argv...), stderr: &tail{},
		started: make(chan struct{}), exited: make(chan struct{}), updated: make(chan struct{})}
	c.cmd.Env = append(os.Environ(), l.Env...)
	c.cmd.Stderr = c.stderr
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("start application %s: %w", name, err)
	}
	if err := c.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start application %s: %w", name, err)
	}
	c.last.App = name
	// This goroutine ends when the process exits. It then closes c.exited, which unblocks Wait and Kill.
	go c.readReports(out)
	<-c.started
	return c, nil
}

func (c *Child) readReports(out io.Reader) {
	defer close(c.exited)
	var once sync.Once
	startedAt := func() { once.Do(func() { close(c.started) }) }
	defer startedAt()
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		var r Report
		if json.Unmarshal(lines.Bytes(), &r) != nil {
			continue
		}
		c.mu.Lock()
		c.last = r
		close(c.updated)
		c.updated = make(chan struct{})
		c.mu.Unlock()
		startedAt()
	}
	err := c.cmd.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.last.Error != "":
		c.err = fmt.Errorf("application %s: %s", c.last.App, c.last.Error)
	case err != nil:
		c.err = fmt.Errorf("application %s: %w: %s", c.last.App, err, c.stderr.String())
	case !c.last.Done:
		c.err = fmt.Errorf("application %s ended without its last report: %s", c.last.App, c.stderr.String())
	}
}

// Last returns the newest report.
func (c *Child) Last() Report {
	last, _ := c.newest()
	return last
}

// newest returns the latest report and a channel that is closed when the next one arrives.
func (c *Child) newest() (Report, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last, c.updated
}

// PID returns the process's ID.
func (c *Child) PID() int { return c.cmd.Process.Pid }

// Exited returns a channel that is closed when the process has exited.
func (c *Child) Exited() <-chan struct{} { return c.exited }

// Wait blocks until the application exits and returns its last report. The error describes a failed check
// or an abnormal exit.
func (c *Child) Wait() (Report, error) {
	<-c.exited
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last, c.err
}

// WaitFor blocks until the ok callback returns true for the latest report. It returns an error if ctx is done
// first. If the application exits during the wait, WaitFor fails unless the exit was clean and the callback
// accepts the final report. The argument named "what" describes the condition in error messages.
func (c *Child) WaitFor(ctx context.Context, what string, ok func(Report) bool) (Report, error) {
	for {
		last, newer := c.newest()
		if ok(last) {
			return last, nil
		}
		select {
		case <-c.exited:
			last, err := c.Wait()
			if err != nil || !ok(last) {
				err = fmt.Errorf("wait for %s: %s has ended: %+v, %w", what, last.App, last, errors.Join(err, ErrEnded))
			}
			return last, err
		case <-ctx.Done():
			return last, fmt.Errorf("wait for %s: %w; last: %+v", what, ctx.Err(), last)
		case <-newer:
		}
	}
}

// ErrEnded is wrapped by the error from [Child.WaitFor] if the wait failed because the application exited.
var ErrEnded = errors.New("it was to go on")

// Finish sends SIGTERM to the application and waits for its final report. If it has not exited after 20
// seconds, Finish kills it and returns an error.
func (c *Child) Finish() (Report, error) {
	// Signal only the application, not its process group. Its subprocesses exit when the application closes
	// their stdin.
	if err := c.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return Report{}, fmt.Errorf("end application: %w", err)
	}
	select {
	case <-c.exited:
		return c.Wait()
	case <-time.After(20 * time.Second):
		c.Kill()
		r, _ := c.Wait()
		return r, fmt.Errorf("application %s did not end within 20 s of being asked", r.App)
	}
}

// Kill sends SIGKILL to the application and its subprocesses, and waits for the application to exit.
func (c *Child) Kill() {
	c.signal(syscall.SIGKILL)
	<-c.exited
}

// Pause suspends the process with SIGSTOP until [Child.Resume] is called.
func (c *Child) Pause() { c.signal(syscall.SIGSTOP) }

// Resume continues a paused process.
func (c *Child) Resume() { c.signal(syscall.SIGCONT) }

// signal sends s to the application's process group, which includes its subprocesses.
func (c *Child) signal(s syscall.Signal) {
	select {
	case <-c.exited:
	default:
		if err := syscall.Kill(-c.cmd.Process.Pid, s); errors.Is(err, syscall.ESRCH) {
			c.cmd.Process.Signal(s)
		}
	}
}

// tail is an io.Writer that retains only the last tailBytes bytes.
type tail struct {
	mu  sync.Mutex
	buf []byte // guarded by mu
}

const tailBytes = 8 << 10

// Write appends p and discards all but the last tailBytes bytes. It never fails.
func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = append(t.buf, p...)
	if len(t.buf) > tailBytes {
		t.buf = append(t.buf[:0], t.buf[len(t.buf)-tailBytes:]...)
	}
	return len(p), nil
}

// String returns the retained output without surrounding white space.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(bytes.TrimSpace(t.buf))
}
