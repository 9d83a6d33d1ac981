//go:build linux && cgo

package cli

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/raise"
)

// forwardedSignals are the signals that "lsnode once" and "lsnode on-primary" forward to the user's command.
var forwardedSignals = []os.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1,
	syscall.SIGUSR2}

// notifyForwarded relays the signals to forward. It omits the ignored ones, so that under nohup the command ignores SIGHUP too.
func notifyForwarded(to chan<- os.Signal) {
	for _, s := range forwardedSignals {
		if !signal.Ignored(s) {
			signal.Notify(to, s)
		}
	}
}

// dieFromInterrupt ends lsnode with SIGINT. In process 1, it has no effect.
func dieFromInterrupt() { raise.Default(syscall.SIGINT) }

// process is the child process that runs a user's command.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{} // closed when the process has exited
}

// startProcess starts cmd, which must have a SysProcAttr. The kernel kills the process if lsnode dies.
func startProcess(cmd *exec.Cmd) (*process, error) {
	p := &process{cmd: cmd, exited: make(chan struct{})}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	started := make(chan error)
	go func() { // This goroutine ends when the child exits or fails to start.
		runtime.LockOSThread() // Pdeathsig fires when the thread that started the child exits, so keep this thread alive.
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // Ignore the error: the exit status is read from cmd.ProcessState.
			close(p.exited)
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start the command: %w", err)
	}
	return p, nil
}

// status returns the exit status as a shell reports it: 128 plus the signal number if a signal killed the
// command.
func (p *process) status() int {
	if ws, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return 128 + int(ws.Signal())
	}
	return p.cmd.ProcessState.ExitCode()
}

// interrupted reports whether the process has died from SIGINT.
func (p *process) interrupted() bool {
	select {
	case <-p.exited:
		ws, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
		return ok && ws.Signaled() && ws.Signal() == syscall.SIGINT
	default:
		return false
	}
}

func (p *process) hasOwnGroup() bool { return p.cmd.SysProcAttr.Setpgid || p.cmd.SysProcAttr.Setsid }

// signal sends s to the process, or to its process group if it has its own.
func (p *process) signal(s syscall.Signal) {
	pid := p.cmd.Process.Pid
	if p.hasOwnGroup() {
		pid = -pid
	}
	_ = syscall.Kill(pid, s) // Ignore the error: the process may have just exited.
}

// forwardSignals passes signals on until the process has exited.
func (p *process) forwardSignals(signals <-chan os.Signal) {
	for {
		select {
		case s := <-signals:
			// The terminal sends these two signals to every process in the foreground group.
			isKey := s == syscall.SIGINT || s == syscall.SIGQUIT
			if _, foreground := controllingTerminal(); p.hasOwnGroup() || !isKey || !foreground {
				p.signal(s.(syscall.Signal))
			}
		case <-p.exited:
			return
		}
	}
}

// controllingTerminal reports whether this process has a controlling terminal, and whether it is in the foreground there.
func controllingTerminal() (exists, foreground bool) {
	tty, err := unix.Open("/dev/tty", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, false
	}
	defer unix.Close(tty)
	group, err := unix.IoctlGetUint32(tty, unix.TIOCGPGRP)
	return true, err == nil && int(group) == unix.Getpgrp()
}
