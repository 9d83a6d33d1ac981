package child

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"syscall"

	"github.com/lsnode/lsnode/internal/sys/oomscore"
	"github.com/lsnode/lsnode/internal/sys/proctree"
)

// process is the process group of one run of the application.
type process struct {
	pid    int      // process ID of the group's leader, which is also the group ID
	gate   *os.File // writing a line to this pipe lets the command start
	out    outputs
	ended  chan struct{} // closed when the process group's leader has exited
	status int           // exit status; valid once ended is closed
}

// start starts the application's shell in a new process group. The shell does not run the command until
// [process.release] is called. If the output argument is not nil, it receives a copy of stdout and stderr.
//
// Pdeathsig kills the child when the OS thread that started it exits. A goroutine locked to its thread
// therefore starts the child and waits for it, which keeps the thread alive until the child exits.
func start(program Program, output *tail, log *slog.Logger) (*process, error) {
	if program.Dir != "" { // os/exec would report a missing directory as a missing shell
		if _, err := os.Stat(program.Dir); err != nil {
			return nil, fmt.Errorf("start application: working directory: %w", err)
		}
	}
	hold, gate, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("start application: %w", err)
	}
	out, err := openOutputs(os.Stdout, os.Stderr, output, log)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start application: %w", err), hold.Close(), gate.Close())
	}
	cmd := shellFor(program)
	cmd.ExtraFiles = []*os.File{hold}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, out.stdout, out.stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	p := &process{gate: gate, out: out, ended: make(chan struct{})}
	started := make(chan error)
	// This goroutine starts the process and ends when the process has exited. Callers wait for it on the
	// p.ended channel.
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if err == nil {
			p.pid = cmd.Process.Pid
			oomscore.Reset(p.pid)
			proctree.Tag(p.pid)
		}
		started <- err
		if err != nil {
			return
		}
		defer close(p.ended)
		_ = cmd.Wait() // the exit status is in ProcessState
		p.status = statusOf(cmd.ProcessState)
	}()
	if err := errors.Join(<-started, hold.Close(), out.closeWriteEnds()); err != nil {
		return nil, errors.Join(fmt.Errorf("start application: %w", err), gate.Close())
	}
	return p, nil
}

// release lets the application's command start. Until then, the process is just a shell that waits for a line
// on a pipe. A write error is ignored: it means that the shell has died, which p.ended reports.
func (p *process) release() {
	_, _ = p.gate.WriteString("\n")
	_ = p.gate.Close()
}

// abort ends a process that has not been released, and waits for it.
func (p *process) abort() {
	p.signal(syscall.SIGKILL) // The shell has not run the command yet.
	_ = p.gate.Close()
	<-p.ended
}

// hasEnded reports whether the process group's leader has exited.
func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// statusOf returns the exit status as a shell would report it.
func statusOf(state *os.ProcessState) int {
	w, ok := state.Sys().(syscall.WaitStatus)
	switch {
	case !ok:
		return 1
	case w.Signaled():
		return 128 + int(w.Signal())
	}
	return w.ExitStatus()
}

// signal sends s to the whole process group.
func (p *process) signal(s syscall.Signal) {
	_ = syscall.Kill(-p.pid, s) // the group may have exited
}

// members implements [proctree.Command].List.
func (p *process) members(known proctree.Table) proctree.Table {
	return proctree.List().Members(p.pid, known)
}
