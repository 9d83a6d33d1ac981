//go:build linux && cgo

package cli

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/core/tokenenv"
	"github.com/lsnode/lsnode/node/api"
)

// commandGrace is how long a command has to exit after SIGTERM before it receives SIGKILL.
const commandGrace = 10 * time.Second

// command is the child process of "lsnode once". It shares lsnode's standard streams and receives its signals.
type command struct {
	*process
	onExit  func(status int) error
	signals chan os.Signal
	done    chan struct{} // closed when onExit has returned
	err     error         // result of onExit; valid once done is closed
}

// environment returns the variables for the user's command. If this user can read the node's token file, its path replaces
// LSNODE_TOKEN. Otherwise, as in another container, the command's own lsnode commands need that variable.
func (c *onceCmd) environment() []string {
	dataDir, err := filepath.Abs(c.DataDir)
	if err != nil || c.DataDir == "" {
		return os.Environ()
	}
	if _, err := api.LocalToken(dataDir); err != nil {
		return os.Environ()
	}
	return tokenenv.ForChild(os.Environ(), nil, dataDir)
}

// startCommand starts argv as a child process, which the kernel kills if lsnode dies.
func startCommand(argv, environ []string, a *app) (_ *command, err error) {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = a.in, a.out, a.err
	// Prisma's migrations would ask for exclusive access, which the node's open database rules out. The task already
	// excludes other migrations. A value in the environment comes later, and so overrides this one.
	cmd.Env = append([]string{"PRISMA_SCHEMA_DISABLE_ADVISORY_LOCK=1"}, environ...)
	in, ok := a.in.(*os.File)
	// If standard input is a terminal, keep the child in our process group, because a background group cannot
	// read from it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !ok || !isTerminal(in)}
	c := &command{signals: make(chan os.Signal, 16), done: make(chan struct{})}
	notifyForwarded(c.signals)
	if c.process, err = startProcess(cmd); err != nil {
		signal.Stop(c.signals)
		return nil, err
	}
	return c, nil
}

// wait forwards signals until the command exits, then calls onExit with its exit status.
func (c *command) wait() {
	defer close(c.done)
	defer signal.Stop(c.signals)
	c.forwardSignals(c.signals)
	c.err = c.onExit(c.status())
}

// errCutOff indicates that "lsnode once" terminated the user's command because the connection to the local node
// ended. For example, the node exited or is no longer primary.
var errCutOff = errors.New("the command was stopped because the local node is no longer primary or has exited; " +
	"run lsnode once on the new primary for the next step")

// The outcome method returns the result of the command that "lsnode once" started. Call it after the connection
// to the node has closed.
//
// That connection acts as a lock: once it closes, another host may run the same command. If the command is
// still running, the method therefore terminates it and returns an error that wraps errCutOff.
func (c *command) outcome() error {
	select {
	case <-c.exited: // The command has already exited. Wait until onExit has reported its status to the node.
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
