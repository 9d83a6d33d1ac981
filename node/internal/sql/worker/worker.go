// Package worker manages the child process that runs SQL for a node. It starts the process on demand and
// can kill it at any time. The process runs package engine.
//
//	node ── Worker ── HTTP/2 over a socket pair ──▶ lsnode sql-worker: engine.Server
//
// Invariants:
//   - At most one process exists at a time. If it exits before responding to a pipeline, the outcome is
//     unknown and the pipeline is not resent.
//   - The process never outlives its node. It exits when the socket closes, and the node's guard knows its
//     process group.
package worker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// Socket is the file descriptor on which the process inherits its end of the socket pair.
	Socket = 3
	// maxBuffered limits how much of an unread response the node buffers.
	maxBuffered = 256 << 10
	// idleTimeout is how long the process may go without a request before it is killed.
	idleTimeout = 5 * time.Minute
)

// Worker manages a node's SQL process. Set its exported fields before use. It is safe for concurrent use.
type Worker struct {
	Command []string // command line of a program that calls engine.Main
	// Group is called with the process group ID when a process starts. It is called with 0 when the process has
	// exited, before that ID can be reused.
	Group   func(pgid int)
	Output  io.Writer // receives the process's standard error
	Started func()    // called each time a process starts

	mu    sync.Mutex
	child *child // nil if no process is running; guarded by mu
}

// child is a running worker process and the connection to it.
type child struct {
	process   *os.Process
	conn      *http.ClientConn
	exited    chan struct{}
	idleTimer *time.Timer
}

// ErrUnavailable means that the pipeline was not run, because no process could be started or the callback
// passed to [Worker.Run] returned false.
var ErrUnavailable = errors.New("this node can't run SQL")

// Response is the worker's response to a pipeline.
type Response struct {
	Status  int // HTTP status. After [StatusNeedsPrimary] or 503, the pipeline had no effect.
	Body    []byte
	Rows    io.ReadCloser // replaces Body for a streamed cursor; otherwise nil
	Commits bool
}

// Run sends a pipeline to the worker process, starting one if necessary. After any error other than
// [ErrUnavailable], the pipeline may or may not have taken effect.
//
// Run first calls the allowed callback, while holding the lock that Kill takes. If the callback returns
// false, Run returns ErrUnavailable. So once the callback returns false and Kill has returned, the pipeline
// is not running and cannot start.
func (w *Worker) Run(ctx context.Context, t Task, pipeline []byte, allowed func() bool) (Response, error) {
	l, err := w.ensureRunning(ctx, allowed)
	if err != nil {
		return Response{}, err
	}
	resp, err := l.post(ctx, "/run?"+t.Query(), pipeline)
	if err != nil {
		return Response{}, fmt.Errorf("run SQL: %w", err)
	}
	if resp.Header.Get(HeaderRows) != "" {
		return Response{Status: resp.StatusCode, Rows: resp.Body}, nil
	}
	defer resp.Body.Close() // The body is only read, so a Close error is irrelevant.
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return Response{}, fmt.Errorf("run SQL: %w", err)
	}
	commits := resp.Header.Get(HeaderCommits)
	return Response{Status: resp.StatusCode, Body: body, Commits: commits != "" && commits != "0"}, nil
}

func (l *child) post(ctx context.Context, path string, body []byte) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://worker"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.GetBody = nil // prevent automatic retries
	return l.conn.RoundTrip(r)
}

// ensureRunning returns the current process, starting one if necessary.
func (w *Worker) ensureRunning(ctx context.Context, allowed func() bool) (*child, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !allowed() { // The caller has withdrawn permission, so do not restart a process that Kill has stopped.
		return nil, fmt.Errorf("%w any more as primary", ErrUnavailable)
	}
	if l := w.child; l != nil && l.conn.Err() == nil {
		l.idleTimer.Reset(idleTimeout)
		return l, nil
	}
	if len(w.Command) == 0 {
		return nil, fmt.Errorf("%w: its program was started without a way to", ErrUnavailable)
	}
	w.killLocked()
	l, err := w.start(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: start its worker: %w", ErrUnavailable, err)
	}
	w.child = l
	l.idleTimer = time.AfterFunc(idleTimeout, func() { w.killIfIdle(l) })
	return l, nil
}

// start launches a process and connects to it.
func (w *Worker) start(ctx context.Context) (*child, error) {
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
	cmd.Env = []string{}
	cmd.Stderr = w.Output
	cmd.ExtraFiles = []*os.File{far} // The child gets this file as descriptor 3 (Socket).
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := errors.Join(cmd.Start(), far.Close()); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	w.Group(cmd.Process.Pid)
	w.Started()
	l := &child{process: cmd.Process, exited: make(chan struct{})}
	go func() { // This goroutine reaps the process and closes l.exited, which killLocked waits for.
		defer close(l.exited)
		_ = unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		w.Group(0) // Report the exit before cmd.Wait reaps the process, after which its ID could be reused.
		_ = cmd.Wait()
	}()
	transport := &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return socket, nil },
		Protocols:   new(http.Protocols),
		HTTP2:       &http.HTTP2Config{MaxReceiveBufferPerStream: maxBuffered},
	}
	transport.Protocols.SetUnencryptedHTTP2(true) // multiplex requests over the single socket
	if l.conn, err = transport.NewClientConn(ctx, "http", "worker:80"); err != nil {
		_ = cmd.Process.Kill()
		return nil, errors.Join(err, socket.Close())
	}
	return l, nil
}

// Drain makes the process refuse new transactions as the primary, and waits until the open ones finish or
// ctx is canceled. It then kills the process and waits for it to exit.
func (w *Worker) Drain(ctx context.Context) {
	w.mu.Lock()
	l := w.child
	w.mu.Unlock()
	if l != nil && ctx.Err() == nil {
		if resp, err := l.post(ctx, "/end", nil); err == nil {
			_ = resp.Body.Close()
		}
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

func (w *Worker) killLocked() {
	if w.child == nil {
		return
	}
	w.child.idleTimer.Stop()
	_ = w.child.process.Kill() // it may have exited already
	<-w.child.exited
	_ = w.child.conn.Close()
	w.child = nil
}

// killIfIdle kills l when its idle timer fires, unless a request is still in flight.
func (w *Worker) killIfIdle(l *child) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.child != l:
	case l.conn.InFlight() > 0:
		l.idleTimer.Reset(idleTimeout)
	default:
		w.killLocked()
	}
}
