package child

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/logwriter"
)

// flushTimeout limits the wait for the application's remaining output, because a process that has left the
// application's process group may hold the pipe open.
const flushTimeout = time.Second

// outputs holds the stdout and stderr of one run of the application. If the node's output is a file or
// terminal, the application writes to it directly. If it is a pipe or socket, the application's output is
// copied to it through a non-blocking writer. Otherwise a reader that hangs or exits would block or kill
// the application, and the node would stop with it.
type outputs struct {
	stdout, stderr *os.File // passed to the application
	copies         []outputCopy
}

// outputCopy is a pipe whose content is copied to one output of this process.
type outputCopy struct {
	writeEnd *os.File      // the write end, passed to the application
	done     chan struct{} // closed when copying has finished
}

// openOutputs returns the files through which the application writes to stdout and stderr.
func openOutputs(stdout, stderr *os.File, log *slog.Logger) (outputs, error) {
	o := outputs{stdout: stdout, stderr: stderr}
	first, err1 := stdout.Stat()
	second, err2 := stderr.Stat()
	if err1 == nil && isPipe(first) {
		if err := o.open(&o.stdout, log); err != nil {
			return o, err
		}
	}
	switch {
	case err2 != nil || !isPipe(second):
	// stdout and stderr are the same pipe, so share one copy to keep lines in order
	case err1 == nil && os.SameFile(first, second):
		o.stderr = o.stdout
	default:
		if err := o.open(&o.stderr, log); err != nil {
			return o, errors.Join(err, o.closeWriteEnds())
		}
	}
	return o, nil
}

func isPipe(info os.FileInfo) bool { return info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0 }

// open replaces *at with a new pipe and starts copying from the pipe to the original file.
func (o *outputs) open(at **os.File, log *slog.Logger) error {
	r, w, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("make a pipe for its output: %w", err)
	}
	to, done := *at, make(chan struct{})
	out := logwriter.New(to, func(lines int) {
		log.Warn("lines that the application has written are missing: nobody has read them, or they could not be written",
			"output", to.Name(), "lines", lines)
	})
	go func() { // close waits up to flushTimeout for this goroutine
		defer close(done)
		defer r.Close()
		_, _ = io.Copy(out, r) // returns when the last writer has closed the pipe
		_ = out.Close()        // never fails
	}()
	*at, o.copies = w, append(o.copies, outputCopy{writeEnd: w, done: done})
	return nil
}

// closeWriteEnds closes this process's write ends of the pipes. Call it once the application has started or
// failed to start.
func (o *outputs) closeWriteEnds() (err error) {
	for _, c := range o.copies {
		err = errors.Join(err, c.writeEnd.Close())
	}
	return err
}

// close waits up to flushTimeout for the application's remaining output to be copied.
func (o *outputs) close() {
	late := time.After(flushTimeout)
	for _, c := range o.copies {
		select {
		case <-c.done:
		case <-late:
			return
		}
	}
}
