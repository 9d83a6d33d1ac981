package child

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/logwriter"
)

// flushTimeout limits the wait for the application's remaining output, because a process that has left the
// application's process group may hold the pipe open.
const flushTimeout = time.Second

// The outputs type holds the stdout and stderr of one run of the application.
//
// The application normally inherits the node's own stdout and stderr. The node relays the output instead in two
// cases:
//   - The destination is a pipe or socket. A stalled or dead reader could otherwise block or kill the
//     application.
//   - The node keeps the latest lines in memory, to report them if the application fails.
type outputs struct {
	stdout, stderr *os.File // passed to the application
	copies         []outputCopy
	tail           *tail // retains the end of the application's output; may be nil
}

// outputCopy is a pipe that carries the application's output to this process's stdout or stderr.
type outputCopy struct {
	writeEnd *os.File      // the write end, passed to the application
	done     chan struct{} // closed when copying has finished
}

// openOutputs returns the files through which the application writes to stdout and stderr. If the *tail
// argument is not nil, it receives a copy of both streams.
func openOutputs(stdout, stderr *os.File, last *tail, log *slog.Logger) (outputs, error) {
	o := outputs{stdout: stdout, stderr: stderr, tail: last}
	copied := func(info os.FileInfo) bool { return last != nil || isPipe(info) }
	first, err1 := stdout.Stat()
	second, err2 := stderr.Stat()
	if err1 == nil && copied(first) {
		if err := o.open(&o.stdout, log); err != nil {
			return o, err
		}
	}
	switch {
	case err2 != nil || !copied(second):
	// The node's stdout and stderr are the same file. Give the application one pipe for both, so that its lines
	// stay in order.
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
		return fmt.Errorf("create output pipe: %w", err)
	}
	to, done := *at, make(chan struct{})
	out := logwriter.New(to, func(lines int) {
		log.Warn("dropped lines of application output because they were not read in time or could not be written",
			"output", to.Name(), "lines", lines)
	})
	var from io.Reader = r
	if o.tail != nil {
		from = io.TeeReader(r, o.tail)
	}
	go func() { // outputs.close waits up to flushTimeout for this goroutine
		defer close(done)
		defer r.Close()
		_, _ = io.Copy(out, from) // returns when the last writer has closed the pipe
		_ = out.Close()           // never fails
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

// tailBytes is how much of the application's most recent output is retained.
const tailBytes = 4096

// tail retains the last bytes of output from one run of the application. It is safe for concurrent use.
type tail struct {
	mu        sync.Mutex
	text      []byte // guarded by mu
	truncated bool   // earlier output has been dropped; guarded by mu
}

// Write implements [io.Writer]. It never fails.
func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, p...)
	if extra := len(t.text) - tailBytes; extra > 0 {
		t.text, t.truncated = append(t.text[:0], t.text[extra:]...), true
	}
	return len(p), nil
}

// String returns the retained output. If older output was dropped, it omits the first line, which may be
// incomplete, unless that is the only line. It returns "" for a nil tail.
func (t *tail) String() string {
	if t == nil {
		return ""
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	text := string(t.text)
	if _, rest, _ := strings.Cut(text, "\n"); t.truncated && rest != "" {
		return rest
	}
	return text
}
