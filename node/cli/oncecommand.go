//go:build linux && cgo

package cli

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"
)

// commandGrace is how long a command that is to end may take from SIGTERM to SIGKILL.
const commandGrace = 10 * time.Second

// passedOn are the signals that a command gets which this program gets.
var passedOn = []os.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1,
	syscall.SIGUSR2}

// command runs with this program's input, output and signals.
type command struct {
	cmd     *exec.Cmd
	own     bool // it leads a process group
	after   func(status int) error
	signals chan os.Signal
	exited  chan struct{} // closed when the process has ended
	done    chan struct{} // closed when after has returned
	err     error         // of after; set when done is closed
}

// startCommand starts one, which dies with this program.
func startCommand(argv []string, a *app) (*command, error) {
	c := &command{cmd: exec.Command(argv[0], argv[1:]...), signals: make(chan os.Signal, 16), exited: make(chan struct{}),
		done: make(chan struct{})}
	c.cmd.Stdin, c.cmd.Stdout, c.cmd.Stderr = a.in, a.out, a.err
	in, ok := a.in.(*os.File)
	c.own = !ok || !isTerminal(in) // on a terminal another group could not read from it
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: c.own, Pdeathsig: syscall.SIGKILL}
	signal.Notify(c.signals, passedOn...)
	started := make(chan error)
	go func() { // wait waits for exited
		runtime.LockOSThread() // whose end would be taken for this program's
		defer runtime.UnlockOSThread()
		err := c.cmd.Start()
		started <- err
		if err == nil {
			_ = c.cmd.Wait() // its state says how it has ended
			close(c.exited)
		}
	}()
	if err := <-started; err != nil {
		signal.Stop(c.signals)
		return nil, fmt.Errorf("start the command: %w", err)
	}
	return c, nil
}

// wait passes signals on until the command has ended, and says how.
func (c *command) wait() {
	defer close(c.done)
	defer signal.Stop(c.signals)
	for {
		select {
		case s := <-c.signals:
			if c.own || s != syscall.SIGINT && s != syscall.SIGQUIT { // those a terminal has sent to it as well
				c.signal(s.(syscall.Signal))
			}
		case <-c.exited:
			c.err = c.after(c.status())
			return
		}
	}
}

// status is as a shell gives it.
func (c *command) status() int {
	if ws, ok := c.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return 128 + int(ws.Signal())
	}
	return c.cmd.ProcessState.ExitCode()
}

func (c *command) signal(s syscall.Signal) {
	pid := c.cmd.Process.Pid
	if c.own {
		pid = -pid
	}
	_ = syscall.Kill(pid, s) // it may just have ended
}

// errCutOff says that a command was ended because it could not write any more.
var errCutOff = errors.New("it was ended: this host's node is not primary any more, or is gone; lsnode once says on the next primary how to go on")

// outcome returns how the command has ended, once the connection to the node has. If that was
// first, nobody keeps other hosts from running it: it is ended.
func (c *command) outcome() error {
	select {
	case <-c.exited: // its end is being told, or was
		<-c.done
		return c.err
	default:
	}
	c.signal(syscall.SIGTERM)
	select {
	case <-c.exited:
	case <-time.After(commandGrace):
		c.signal(syscall.SIGKILL)
	}
	<-c.done
	return errors.Join(errCutOff, c.err)
}
