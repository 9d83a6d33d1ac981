//go:build linux && cgo

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/pty"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/reaper"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/node/api"
)

type onPrimaryCmd struct {
	localFlags
	Skip    bool     `help:"On another host, do nothing and exit with status 0. Use it for cron jobs and timers." xor:"mode"`
	Worker  bool     `help:"Wait until this host is the primary, stop the command before a handover, and start it again at each promotion. Use it for a permanent job worker." xor:"mode"`
	AsApp   bool     `name:"as-app" help:"Run the command with the user, directory and variables of the application that lsnode's systemd service runs. It requires root."`
	Command []string `arg:"" help:"The command and its arguments, after --."`
}

// onPrimaryRun is the state of one invocation of "lsnode on-primary".
type onPrimaryRun struct {
	*onPrimaryCmd
	app     *app
	program string    // the command's name in messages and in the node's status
	stderr  io.Writer // for the command; app.err may drop lines
	signals chan os.Signal
	// hadTerminal is true if lsnode was started with a controlling terminal.
	hadTerminal bool
	waiting     string        // the last reported reason for waiting
	terminal    *pty.Terminal // the command's own terminal under --as-app, or nil
	last        *process      // the command's latest run, or nil
}

// Run implements "lsnode on-primary".
func (c *onPrimaryCmd) Run(a *app) error {
	r := &onPrimaryRun{onPrimaryCmd: c, app: a, program: filepath.Base(c.Command[0]), stderr: a.err, signals: make(chan os.Signal, 16)}
	r.hadTerminal, _ = controllingTerminal()
	if c.AsApp { // fail on every host, and not only after a promotion
		if _, err := a.installedApplication(); err != nil {
			return err
		}
	}
	notifyForwarded(r.signals)
	defer signal.Stop(r.signals)
	defer background.Run(reaper.Orphans)()
	a.unblockStderr() // a blocked log must not delay a signal
	defer r.finish()
	if c.Worker {
		return r.runWorker()
	}
	return r.runCommand()
}

// finish closes the command's own terminal, and passes an interrupt on to the caller.
func (r *onPrimaryRun) finish() {
	r.app.interrupted = r.last != nil && r.last.interrupted()
	// A shared terminal would have signaled the calling script too, even if the command handles Ctrl-C.
	if keySignal := r.terminal.Close(); keySignal != 0 {
		signal.Ignore(keySignal) // the command's status decides how lsnode exits
		_ = syscall.Kill(0, keySignal)
	}
}

// runCommand runs a command other than a worker, if the node admits it.
func (r *onPrimaryRun) runCommand() error {
	s, step, err := r.awaitAdmission()
	if err != nil {
		return r.explain(err)
	}
	defer s.close()
	switch {
	case step.Kind == api.CommandRefuse && r.Skip:
		return nil
	case step.Kind == api.CommandRefuse:
		return r.explain(errors.New(step.Reason))
	}
	// A process outside the terminal's foreground group could not use the terminal.
	p, err := r.start(s, syscall.SysProcAttr{Setpgid: !r.hadTerminal})
	if err != nil {
		return err
	}
	defer background.Run(func(ctx context.Context) { r.warnOfChange(ctx, s) })()
	p.forwardSignals(r.signals)
	return statusError(p.status())
}

// warnOfChange prints a warning if the command outlasts the node or its term as primary before ctx is done.
func (r *onPrimaryRun) warnOfChange(ctx context.Context, s *stepStream) {
	defer context.AfterFunc(ctx, s.close)()
	warning := "lost the connection to the node; %s continues, but may be unable to write"
	newline := "\n"
	if r.terminal.Raw() {
		newline = "\r\n"
	}
	warn := sync.OnceFunc(func() { r.app.messagef("lsnode: warning: "+warning+newline, printable(r.program)) })
	for step := range s.steps {
		if step.Kind == api.CommandDeposed {
			warning = "this host is no longer the primary; %s continues read-only"
			warn()
		}
	}
	if ctx.Err() == nil {
		warn()
	}
}

// start starts the user's command with lsnode's standard streams.
func (r *onPrimaryRun) start(s *stepStream, attributes syscall.SysProcAttr) (*process, error) {
	cmd := exec.Command(r.Command[0], r.Command[1:]...)
	cmd.SysProcAttr = &attributes
	if r.AsApp {
		var err error
		if cmd, err = r.commandAsApp(attributes); err != nil {
			return nil, err
		}
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = r.app.in, r.app.out, r.stderr
	cmd.Env = withoutTokens(cmd.Environ(), s.token)
	r.terminal.Attach(cmd)
	p, err := startProcess(cmd)
	if err == nil {
		r.last = p
		r.terminal.Start(cmd.Process.Pid)
		return p, nil
	}
	r.app.messagef("lsnode: %s\n", errorText(err))
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return nil, statusError(127) // as in a shell
	}
	return nil, statusError(126)
}

// withoutTokens removes the variables that supply a token to lsnode. That includes any whose value is the token in use,
// because a configuration file can refer to a variable of any name.
func withoutTokens(environ []string, token string) []string {
	names := []string{envName("token"), envName("token-file"), envName("http-token-file")}
	return slices.DeleteFunc(environ, func(variable string) bool {
		name, value, _ := strings.Cut(variable, "=")
		isToken := token != "" && strings.TrimSpace(value) == token
		return isToken || slices.Contains(names, name)
	})
}

// statusError returns the error that makes lsnode exit silently with the given status.
func statusError(status int) error {
	if status == 0 {
		return nil
	}
	return exitStatus(status)
}

// explain adds the operation, and advice for common errors of a request.
func (r *onPrimaryRun) explain(err error) error {
	return r.app.request(&r.localFlags, 0, func(context.Context) error {
		return fmt.Errorf("run %q on the primary: %w", r.program, err)
	})
}
