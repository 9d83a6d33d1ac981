// Package worker is a node's hold on the process that runs SQL for it: it starts one when there is
// something to run, and kills it at any instant. Package engine is what runs there.
//
//	node ── Worker ── HTTP/2 over a socket pair ──▶ lsnode sql-worker: engine.Server
//
// Invariants:
//   - There is one process at most. A pipeline whose process has ended got no answer: it may have
//     been done, and is not sent again.
//   - A process ends with its node: it looks at the socket, and the node's guard knows its group.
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
	// Socket is the descriptor at which the process finds its end.
	Socket = 3
	// maxAhead bounds what is kept here of an answer that nobody has read yet.
	maxAhead = 256 << 10
	// idle is after how long without a pipeline the process is ended.
	idle = 5 * time.Minute
)

// Worker is one node's. Its exported fields are set before use; it is safe for concurrent use.
type Worker struct {
	Command []string       // the program and arguments that call engine.Main
	Group   func(pgid int) // is told the process's group, and 0 before that is another's
	Output  io.Writer      // of the process's standard error
	Started func()         // is called for each process

	mu   sync.Mutex
	life *life // guarded by mu; nil: there is none
}

// life is that of one process.
type life struct {
	process *os.Process
	conn    *http.ClientConn
	ended   chan struct{}
	unused  *time.Timer
}

// ErrNone says that no process could be started: nothing was done.
var ErrNone = errors.New("this node can't run SQL")

// Answer is what a pipeline has come to.
type Answer struct {
	Status  int // 200, or [Elsewhere], or 503: nothing was done, as the body says
	Body    []byte
	Rows    io.ReadCloser // in place of Body, of a cursor whose rows come one by one; nil: it is no such answer
	Commits bool
}

// Run has the process run a pipeline. After an error other than [ErrNone] it may have been done, or not.
// No process gets it that was started after still has said no.
func (w *Worker) Run(ctx context.Context, t Task, pipeline []byte, still func() bool) (Answer, error) {
	l, err := w.alive(ctx, still)
	if err != nil {
		return Answer{}, err
	}
	resp, err := l.post(ctx, "/run?"+t.Query(), pipeline)
	if err != nil {
		return Answer{}, fmt.Errorf("run SQL: %w", err)
	}
	if resp.Header.Get(Rows) != "" {
		return Answer{Status: resp.StatusCode, Rows: resp.Body}, nil
	}
	defer resp.Body.Close() // only read from: nothing is lost
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return Answer{}, fmt.Errorf("run SQL: %w", err)
	}
	commits := resp.Header.Get(Commits)
	return Answer{Status: resp.StatusCode, Body: body, Commits: commits != "" && commits != "0"}, nil
}

func (l *life) post(ctx context.Context, path string, body []byte) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://worker"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.GetBody = nil // it is never sent again
	return l.conn.RoundTrip(r)
}

// alive returns the process, and starts one if there is none.
func (w *Worker) alive(ctx context.Context, still func() bool) (*life, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !still() { // Kill was called, or is about to be
		return nil, fmt.Errorf("%w any more as primary", ErrNone)
	}
	if l := w.life; l != nil && l.conn.Err() == nil {
		l.unused.Reset(idle)
		return l, nil
	}
	if len(w.Command) == 0 {
		return nil, fmt.Errorf("%w: its program was started without a way to", ErrNone)
	}
	w.killLocked()
	l, err := w.start(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: start its worker: %w", ErrNone, err)
	}
	w.life = l
	l.unused = time.AfterFunc(idle, func() { w.endUnused(l) })
	return l, nil
}

// start starts a process.
func (w *Worker) start(ctx context.Context) (*life, error) {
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
	cmd.Args[0] = filepath.Base(os.Args[0]) // for lists of processes
	cmd.Env = []string{}
	cmd.Stderr = w.Output
	cmd.ExtraFiles = []*os.File{far} // Socket
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := errors.Join(cmd.Start(), far.Close()); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	w.Group(cmd.Process.Pid)
	w.Started()
	l := &life{process: cmd.Process, ended: make(chan struct{})}
	go func() { // killLocked waits for it
		defer close(l.ended)
		_ = unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		w.Group(0) // before its number can be another's
		_ = cmd.Wait()
	}()
	transport := &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return socket, nil },
		Protocols:   new(http.Protocols),
		HTTP2:       &http.HTTP2Config{MaxReceiveBufferPerStream: maxAhead},
	}
	transport.Protocols.SetUnencryptedHTTP2(true) // many requests over the one socket
	if l.conn, err = transport.NewClientConn(ctx, "http", "worker:80"); err != nil {
		_ = cmd.Process.Kill()
		return nil, errors.Join(err, socket.Close())
	}
	return l, nil
}

// End lets what writes come to its end, and no more begin, until ctx ends. Then the process is killed,
// with all that it has left open, and is gone on return.
func (w *Worker) End(ctx context.Context) {
	w.mu.Lock()
	l := w.life
	w.mu.Unlock()
	if l != nil && ctx.Err() == nil {
		if resp, err := l.post(ctx, "/end", nil); err == nil {
			_ = resp.Body.Close()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.life == l {
		w.killLocked()
	}
}

// Kill ends the process at once, with all that it does, and returns when it is gone.
func (w *Worker) Kill() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.killLocked()
}

func (w *Worker) killLocked() {
	if w.life == nil {
		return
	}
	w.life.unused.Stop()
	_ = w.life.process.Kill() // it may have ended
	<-w.life.ended
	_ = w.life.conn.Close()
	w.life = nil
}

// endUnused ends a process that nobody has used for a while.
func (w *Worker) endUnused(l *life) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.life != l:
	case l.conn.InFlight() > 0:
		l.unused.Reset(idle)
	default:
		w.killLocked()
	}
}
