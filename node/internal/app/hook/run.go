package hook

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

const (
	// maxLine bounds what is logged of one line.
	maxLine = 1000
	// leftBehind is how long what a command has started may keep its output open.
	leftBehind = time.Second
)

// run runs a command for at most so long and passes on each line that it prints.
// Its whole process group is killed when its time is over, or ctx ends, and when this
// process dies its first process is.
func run(ctx context.Context, command string, env []string, timeout time.Duration, say func(line string)) error {
	if ctx.Err() != nil {
		return fmt.Errorf("it was not run: %w", context.Cause(ctx))
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// The kernel kills the child when the thread ends that has started it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	cmd.Env = append(os.Environ(), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = leftBehind
	out := &lines{say: say}
	cmd.Stdout, cmd.Stderr = out, out
	err := cmd.Run()
	out.flush()
	switch {
	case errors.Is(context.Cause(ctx), errStopping):
		return fmt.Errorf("it was killed: %w", errStopping)
	case ctx.Err() != nil:
		return fmt.Errorf("it was killed after %s: it has to be faster, or --hook-timeout longer", timeout)
	case errors.Is(err, exec.ErrWaitDelay):
		return nil // it has ended well, and left something running that holds its output
	}
	return err
}

// lines passes on what is written to it line by line. As both outputs of a command it is written to by one
// goroutine, for which [exec.Cmd.Run] waits.
type lines struct {
	say  func(string)
	rest []byte
}

// Write implements io.Writer; it takes everything.
func (l *lines) Write(b []byte) (int, error) {
	l.rest = append(l.rest, b...)
	for {
		advance, line, _ := bufio.ScanLines(l.rest, false)
		if advance == 0 && len(l.rest) > maxLine {
			advance, line = maxLine, l.rest[:maxLine]
		}
		if advance == 0 {
			return len(b), nil
		}
		l.say(string(line[:min(len(line), maxLine)]))
		l.rest = l.rest[advance:]
	}
}

func (l *lines) flush() {
	if len(bytes.TrimSpace(l.rest)) > 0 {
		l.say(string(l.rest))
	}
	l.rest = nil
}
