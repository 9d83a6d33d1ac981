//go:build linux && cgo

package cli

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// firstStepTimeout is how long "lsnode on-primary" waits for the node's first response.
const firstStepTimeout = 10 * time.Second

var (
	// errInterrupted means that a signal has ended "lsnode on-primary" while its command was not running.
	errInterrupted = errors.New("interrupted while waiting")
	// errRecalled means that the node has admitted a worker, and has told it to stop before it could start.
	errRecalled = errors.New("the node is handing over or stopping")
)

// stepStream is an open request of "lsnode on-primary". The node counts the command as running until close is called.
type stepStream struct {
	steps chan api.CommandStep // closed when the request has ended
	err   error                // why it has ended; valid once steps is closed
	close func()
	token string
}

// connect sends the request in the background.
func (r *onPrimaryRun) connect() (*stepStream, error) {
	// The default of --data-dir requires a running node. Without this, a stopped node would look like a missing flag.
	if f := &r.localFlags; f.DataDir+f.HTTP+f.Token+f.TokenFile+f.HTTPTokenFile+f.lockedDir == "" {
		f.DataDir = r.app.installedDataDir()
	}
	client, err := r.adminClient()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.app.ctx)) // the command may outlast a signal
	s := &stepStream{steps: make(chan api.CommandStep), close: cancel, token: client.Token}
	go func() { // ends soon after s.close
		defer close(s.steps)
		s.err = client.OnPrimary(ctx, api.CommandRequest{Program: r.program, Worker: r.Worker}, func(step api.CommandStep) {
			select {
			case s.steps <- step:
			case <-ctx.Done():
			}
		})
	}()
	return s, nil
}

// awaitAdmission sends a request, and returns its first step that is Run, or Refuse on behalf of another host. The
// caller must close the stream.
func (r *onPrimaryRun) awaitAdmission() (_ *stepStream, _ api.CommandStep, err error) {
	s, err := r.connect()
	if err != nil {
		return nil, api.CommandStep{}, err
	}
	silence := time.NewTimer(firstStepTimeout)
	defer silence.Stop()
	for err == nil {
		select {
		case step, open := <-s.steps:
			switch {
			case !open:
				err = s.err
			case step.Kind == api.CommandRefuse && step.NoOtherHost: // even with --skip
				err = errors.New(step.Reason + ", and no other host runs commands meanwhile; try again later")
			case step.Kind == api.CommandRun, step.Kind == api.CommandRefuse:
				return s, step, nil
			case step.Kind == api.CommandStop:
				err = errRecalled
			case r.Worker:
				r.reportWaiting(step.Reason)
			}
			silence.Reset(step.Silence)
		case <-silence.C:
			err = errNoNode
		case <-r.app.ctx.Done():
			err = errInterrupted
		case sig := <-r.signals:
			if r.endsWait(sig) {
				err = errInterrupted
			}
		}
	}
	s.close()
	return nil, api.CommandStep{}, err
}

// isStopSignal reports whether a signal asks a process to exit.
func isStopSignal(s os.Signal) bool {
	return s == syscall.SIGTERM || s == syscall.SIGINT || s == syscall.SIGQUIT
}

// endsWait reports whether a signal ends "lsnode on-primary" while its command is not running. A waiting worker ignores the
// signals that reload a service, because operators send them on every host.
func (r *onPrimaryRun) endsWait(s os.Signal) bool {
	terminalClosed := s == syscall.SIGHUP && r.hadTerminal
	return !r.Worker || isStopSignal(s) || terminalClosed
}

// reportWaiting prints the reason for waiting, if it has changed.
func (r *onPrimaryRun) reportWaiting(reason string) {
	if reason != r.waiting {
		r.app.messagef("lsnode: waiting: %s\n", printable(reason))
		r.waiting = reason
	}
}

// nodeMayReturn reports whether err is temporary, as when no node responds. Other errors need an operator, such as a rejected
// token or certificate.
func nodeMayReturn(err error) bool {
	if response, ok := errors.AsType[*api.Error](err); ok {
		return response.Code >= http.StatusInternalServerError
	}
	if failure, ok := errors.AsType[*net.OpError](err); ok { // also the unknown name of a stopped container
		return failure.Op != "remote error" // a TLS alert
	}
	return slices.ContainsFunc([]error{errNoNode, errRecalled, api.ErrNoAddress, fs.ErrNotExist, io.EOF, io.ErrUnexpectedEOF},
		func(target error) bool { return errors.Is(err, target) })
}
