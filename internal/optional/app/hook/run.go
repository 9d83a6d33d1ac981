package hook

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/oomscore"
	"github.com/lsnode/lsnode/internal/sys/proctree"
)

const (
	// maxLine is the maximum length, in bytes, of a logged output line.
	maxLine = 1000
	// outputWaitDelay is how long to wait, after a command exits, for its child processes to close its output.
	outputWaitDelay = time.Second
)

// run runs a shell command with the environment env, and calls onLine for each line of its output. It kills the
// command's process group when the timeout expires or ctx is done. If lsnode itself dies, the kernel kills the
// shell process, but not the shell's children.
func run(ctx context.Context, command string, env []string, timeout time.Duration, onLine func(line string)) error {
	if ctx.Err() != nil {
		return fmt.Errorf("not started: %w", context.Cause(ctx))
	}
	if command == "true" { // a notice advises this hook, so it must work in an image without a shell
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// Pdeathsig fires when the thread that started the child exits, so keep that thread alive.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	cmd.Env = env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	var killErr error // cmd.Wait waits for Cancel
	cmd.Cancel = func() error {
		killErr = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		return killErr
	}
	cmd.WaitDelay = outputWaitDelay
	out := &lineWriter{onLine: onLine}
	cmd.Stdout, cmd.Stderr = out, out
	err := cmd.Start()
	if err == nil {
		oomscore.Reset(cmd.Process.Pid)
		err = cmd.Wait()
	}
	out.flush()
	switch {
	case errors.Is(killErr, syscall.EPERM):
		return fmt.Errorf("cannot signal the overdue hook: %w; %s", killErr, proctree.RefusalRemedy)
	case errors.Is(context.Cause(ctx), errStopping):
		return fmt.Errorf("killed: %w", errStopping)
	case ctx.Err() != nil:
		return fmt.Errorf("killed after %s; make the hook faster, or raise --hook-timeout", timeout)
	case errors.Is(err, exec.ErrWaitDelay):
		return nil // the command succeeded but left a process that holds its output open
	}
	return err
}

// lineWriter calls onLine for each line written to it. A line longer than maxLine bytes is split or truncated.
// lineWriter needs no lock: when it is both stdout and stderr of a command, one goroutine writes to it, and
// [exec.Cmd.Wait] waits for that goroutine.
type lineWriter struct {
	onLine func(string)
	rest   []byte
}

// Write implements io.Writer. It never fails.
func (l *lineWriter) Write(b []byte) (int, error) {
	l.rest = append(l.rest, b...)
	for {
		advance, line, _ := bufio.ScanLines(l.rest, false)
		if advance == 0 && len(l.rest) > maxLine {
			advance, line = maxLine, l.rest[:maxLine]
		}
		if advance == 0 {
			return len(b), nil
		}
		l.onLine(string(line[:min(len(line), maxLine)]))
		l.rest = l.rest[advance:]
	}
}

func (l *lineWriter) flush() {
	if len(bytes.TrimSpace(l.rest)) > 0 {
		l.onLine(string(l.rest))
	}
	l.rest = nil
}
