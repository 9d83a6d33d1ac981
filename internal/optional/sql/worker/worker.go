// Package worker manages the child process that runs SQL for a node. It starts the process on demand and can
// kill it at any time. The process runs package engine.
//
//	node ── Worker ── frames over a socket pair ──▶ lsnode sql-worker: Serve ── Handler
//
// All calls share the socket, and frames that are ready together are sent in one write. The child process sends
// a response longer than [MaxChunk] in chunks, at the pace at which the SQL client reads.
//
// Invariants:
//   - At most one process exists at a time. If it exits before responding to a pipeline (a list of SQL
//     requests), the outcome is unknown, and this package does not resend the pipeline.
//   - The process does not outlive its node. It exits when the socket closes. The node's guard (its watchdog
//     process) also knows the process group and can kill it.
package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// Socket is the file descriptor on which the process inherits its end of the socket pair.
	Socket = 3
	// drainPollInterval is how often Drain checks whether all responses have been read.
	drainPollInterval = time.Millisecond
	// idleTimeout is the minimum time that the worker process must be idle before it is killed.
	idleTimeout = 5 * time.Minute
)

// Worker manages a node's SQL process. Set its exported fields before use. It is safe for concurrent use.
type Worker struct {
	Command []string // command line of a program that calls engine.Main
	TempDir string   // directory for SQLite's temporary files; if it is unusable, they are held in memory
	// The Group callback receives the process group ID of the SQL worker process when that process starts. It
	// receives 0 when the process has exited, before the ID can be reused.
	Group   func(pgid int)
	Output  io.Writer // receives the process's standard error
	Started func()    // called each time a process starts
	// GuardKills returns a count that grows before the node's guard kills a process.
	GuardKills func() uint64

	mu sync.Mutex
	// child is the current process, or nil if there is none. After a crash it stays set until the next Run,
	// Drain or Kill, or an idle check, clears it. It is guarded by mu.
	child *child
	// closed is set by Close, and guarded by mu.
	closed bool
}

// child is a running worker process and the connection to it.
type child struct {
	process   *os.Process
	conn      *client
	exited    chan struct{}
	idleTimer *time.Timer
	killed    atomic.Bool // the node has killed the process on purpose
	// guardKills is the result of [Worker.GuardKills] from before the guard knew this process.
	guardKills uint64

	// These fields are guarded by the Worker's mu.
	used     bool // the process has had work since idleTimer was last set
	draining bool // only pipelines that continue a transaction are accepted
	drained  bool // set once Drain has stopped waiting for transactions; all pipelines are then rejected
	// Each request specifies how long its transaction may stay idle. longestIdle is the largest such timeout
	// sent to this worker process. The node waits at least this long before killing an unused worker, so that
	// no transaction ends before its timeout.
	longestIdle time.Duration
}

// ErrUnavailable means that an SQL request was never sent to the worker process, so it had no effect. For
// example, the process could not be started, or the node is giving up the primary role.
var ErrUnavailable = errors.New("this node cannot run SQL")

// ErrKilled means that the node or its guard killed the worker process before an SQL request got its response.
// Unlike a crash, this was not caused by the request, so a read-only request may be retried.
var ErrKilled = errors.New("the SQL worker was stopped because the node's role changed or its lease was running out")

// Response is the worker's response to a pipeline.
type Response struct {
	Head
	Body []byte
	// Rows streams a response body that is larger than MaxChunk or of unknown length. If Rows is set, read it
	// instead of Body, and close it afterward. Canceling the context passed to [Worker.Run] interrupts a
	// blocked read.
	Rows io.ReadCloser
}

// Run sends a list of SQL requests to the worker process, starting the process if necessary. After any error
// other than [ErrUnavailable], the SQL may or may not have taken effect.
//
// Run first calls allowed(). If that returns false, Run sends nothing and returns ErrUnavailable. To stop all
// SQL reliably, make allowed() return false and then call [Worker.Kill]. This works because allowed() and Kill
// run under the same lock.
func (w *Worker) Run(ctx context.Context, t Task, pipeline []byte, allowed func() bool) (Response, error) {
	l, k, err := w.admit(ctx, t, allowed)
	if err != nil {
		return Response{}, err
	}
	resp, err := k.do(frame{kind: kindRun, prefix: t.encode(), data: pipeline})
	if errors.Is(err, errDisconnected) && w.wasKilled(l) {
		err = ErrKilled
	}
	if err != nil {
		return Response{}, fmt.Errorf("run SQL: %w", err)
	}
	return resp, nil
}

// wasKilled reports whether the node or its guard has killed the process.
func (w *Worker) wasKilled(l *child) bool { return l.killed.Load() || w.GuardKills() != l.guardKills }

// admit registers a call with the worker process, starting the process if necessary. It holds w.mu, so that a
// concurrent Drain either waits for the call or causes it to be rejected.
func (w *Worker) admit(ctx context.Context, t Task, allowed func() bool) (*child, *call, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// Check permission before starting a process. Otherwise a delayed request could restart the worker after
	// the node has stepped down as primary and killed it.
	if !allowed() {
		return nil, nil, fmt.Errorf("%w: it is no longer the primary", ErrUnavailable)
	}
	l, err := w.ensureRunningLocked()
	if err != nil {
		return nil, nil, err
	}
	if l.drained || l.draining && !t.Open {
		return nil, nil, fmt.Errorf("%w: it is handing over the primary role", ErrUnavailable)
	}
	l.used, l.longestIdle = true, max(l.longestIdle, t.Time, t.Limits.Idle)
	return l, l.conn.register(ctx), nil
}

// ensureRunningLocked returns the current process, starting one if necessary.
func (w *Worker) ensureRunningLocked() (*child, error) {
	if l := w.child; l != nil && l.conn.connected() {
		return l, nil
	}
	if w.closed {
		return nil, fmt.Errorf("%w: it is stopping", ErrUnavailable)
	}
	if len(w.Command) == 0 {
		return nil, fmt.Errorf("%w: no worker command is configured", ErrUnavailable)
	}
	w.reapLocked()
	l, err := w.start()
	if err != nil {
		return nil, fmt.Errorf("%w: start its worker: %w", ErrUnavailable, err)
	}
	w.child = l
	l.idleTimer = time.AfterFunc(idleTimeout, func() { w.killIfIdle(l) })
	return l, nil
}

// start launches a process and connects to it.
func (w *Worker) start() (*child, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	near, far := os.NewFile(uintptr(fds[0]), "worker"), os.NewFile(uintptr(fds[1]), "node")
	socket, err := net.FileConn(near)
	if err := errors.Join(err, near.Close()); err != nil {
		return nil, errors.Join(err, far.Close())
	}
	cmd := exec.Command(w.Command[0], w.Command[1:]...)
	cmd.Args[0] = filepath.Base(os.Args[0]) // the name shown by ps
	cmd.Env = []string{"SQLITE_TMPDIR=" + w.TempDir}
	cmd.Stderr = w.Output
	cmd.ExtraFiles = []*os.File{far} // The child gets this file as descriptor 3 (Socket).
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := errors.Join(startProcess(cmd), far.Close()); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	l := &child{process: cmd.Process, conn: newClient(socket), exited: make(chan struct{}), guardKills: w.GuardKills()}
	w.Group(cmd.Process.Pid)
	w.Started()
	go func() { // This goroutine reaps the process and closes l.exited, which reapLocked waits for.
		defer close(l.exited)
		_ = unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		// Tell the Group callback that the process has exited, by passing 0. This must precede cmd.Wait, after
		// which the kernel can reuse the process group ID.
		w.Group(0)
		_ = cmd.Wait()
	}()
	return l, nil
}

// Forget makes the process close its idle connections to the database at path, or to all databases if path
// is empty. It does nothing if no process is running.
func (w *Worker) Forget(ctx context.Context, path string) error {
	w.mu.Lock()
	l := w.child
	w.mu.Unlock()
	if l == nil {
		return nil
	}
	if _, err := l.conn.register(ctx).do(frame{kind: kindForget, data: []byte(path)}); err != nil && l.conn.connected() {
		return fmt.Errorf("close the SQL worker's connections to %s: %w", path, err)
	}
	return nil
}

// Drain stops the worker process gracefully. It rejects new SQL requests except those that continue a
// transaction. It waits until the open transactions have finished and all responses have been read, or until
// ctx is canceled. It then kills the process and waits for it to exit. A later Run starts a new process.
func (w *Worker) Drain(ctx context.Context) {
	w.mu.Lock()
	l := w.child
	if l == nil {
		w.mu.Unlock()
		return
	}
	l.draining = true
	w.mu.Unlock()
	// Wait for the open transactions to finish. Ignore any error, because the process is killed in either case.
	_, _ = l.conn.register(ctx).do(frame{kind: kindDrain})
	w.mu.Lock()
	l.drained = true
	w.mu.Unlock()
	for l.conn.inFlight() > 0 && ctx.Err() == nil {
		time.Sleep(drainPollInterval)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.child == l {
		w.killLocked()
	}
}

// Kill kills the process immediately and waits for it to exit.
func (w *Worker) Kill() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.killLocked()
}

// Close is like Kill, but final: every later Run returns [ErrUnavailable]. No callback runs after Close has returned.
func (w *Worker) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.killLocked()
}

func (w *Worker) killLocked() {
	if w.child != nil && w.child.conn.connected() {
		w.child.killed.Store(true)
	}
	w.reapLocked()
}

// reapLocked ensures that the current process, if any, has exited.
func (w *Worker) reapLocked() {
	if w.child == nil {
		return
	}
	w.child.idleTimer.Stop()
	_ = w.child.process.Kill() // the process may have exited already
	<-w.child.exited
	w.child.conn.close()
	w.child = nil
}

// killIfIdle runs when a worker process's idle timer fires. It restarts the timer if the process was used since
// the timer was set, or if a call is in flight. Otherwise it kills the process.
//
// The restarted timer runs at least as long as any transaction may stay idle, so a kill does not end a
// transaction before its timeout.
func (w *Worker) killIfIdle(l *child) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.child != l:
	case l.used || l.conn.inFlight() > 0:
		l.used = l.conn.inFlight() > 0
		l.idleTimer.Reset(max(idleTimeout, l.longestIdle))
	default:
		w.killLocked()
	}
}
