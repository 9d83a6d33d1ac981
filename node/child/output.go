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

// lastWords bounds how long what an application has written last is waited for: something that has
// left its group may hold its output open.
const lastWords = time.Second

// outputs are where one life of the application writes to. Who reads a pipe, or a socket, may hang
// or be gone. An application that waits for that, or dies of it, would take the node with it: so it
// is copied. A file and a terminal the application gets themselves.
type outputs struct {
	stdout, stderr *os.File // for the application
	copies         []outputCopy
}

// outputCopy is the way from an application to one output of this process.
type outputCopy struct {
	from *os.File      // the application's end of it
	done chan struct{} // closed when all was copied
}

// openOutputs returns an application's ways to the outputs of this process.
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
	case err1 == nil && os.SameFile(first, second): // the lines of both stay in their order
		o.stderr = o.stdout
	default:
		if err := o.open(&o.stderr, log); err != nil {
			return o, errors.Join(err, o.given())
		}
	}
	return o, nil
}

func isPipe(info os.FileInfo) bool { return info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0 }

// open puts a pipe in the place of one output, and copies from there to it.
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
	go func() { // close waits for it, for a moment
		defer close(done)
		defer r.Close()
		_, _ = io.Copy(out, r) // it ends when the last one has that writes there
		_ = out.Close()        // it never fails
	}()
	*at, o.copies = w, append(o.copies, outputCopy{from: w, done: done})
	return nil
}

// given is called once the application has them, or is to have none.
func (o *outputs) given() (err error) {
	for _, c := range o.copies {
		err = errors.Join(err, c.from.Close())
	}
	return err
}

// close waits a moment until all that the application has written is passed on.
func (o *outputs) close() {
	late := time.After(lastWords)
	for _, c := range o.copies {
		select {
		case <-c.done:
		case <-late:
			return
		}
	}
}
