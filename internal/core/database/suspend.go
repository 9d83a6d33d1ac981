package database

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream/capture"
)

// errSuspended ends a capture after [Database.Suspend].
var errSuspended = errors.New("the database is about to be unregistered")

// suspendWait limits how long a suspension waits for an application's write transaction.
const suspendWait = 2 * time.Second

// captureRun lets another goroutine suspend one run of a primary's capture.
type captureRun struct {
	cancel           context.CancelCauseFunc
	stopped, resumed chan struct{}
	resume           func() // closes resumed once
}

// Suspend makes the primary log the database's last commits and fence it, so that the end of its log is final until
// resume is called. If an application's transaction stays open, the primary only stops logging. Suspend does nothing
// if no capture is running.
func (d *Database) Suspend(ctx context.Context) (resume func()) {
	d.AwaitCapture(ctx)
	run := d.captureRun.Load()
	if run == nil {
		return func() {}
	}
	run.cancel(errSuspended)
	select {
	case <-run.stopped:
	case <-ctx.Done():
	}
	return run.resume
}

// runUntilSuspended is [Primary.run], but returns errSuspended after it has carried out a suspension. The caller must
// then close c and call awaitResumed.
func (r *Primary) runUntilSuspended(ctx context.Context, c *capture.Capture) error {
	running, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	run := &captureRun{cancel: cancel, stopped: make(chan struct{}), resumed: make(chan struct{})}
	run.resume = sync.OnceFunc(func() { close(run.resumed) })
	defer close(run.stopped)
	r.Database.captureRun.Store(run)
	if err := r.run(running, c); context.Cause(running) != errSuspended || displaced(err) || unrecoverable(err) {
		return err
	}
	draining, stop := context.WithTimeout(ctx, suspendWait)
	defer stop()
	lock, err := c.Drain(draining)
	if displaced(err) {
		return err
	}
	if err == nil {
		err = r.Database.FenceHeld(ctx, lock)
	}
	if err != nil {
		r.Database.Logger.Warn("cannot fence a database before unregistering it; later commits are not archived",
			"database", r.Database.Name, "error", err)
	}
	r.Database.SetCapture(nil) // snapshots now read the fenced file
	return errSuspended
}

// awaitResumed blocks until the current suspension ends or ctx is done.
func (r *Primary) awaitResumed(ctx context.Context) {
	select {
	case <-r.Database.captureRun.Load().resumed:
	case <-ctx.Done():
	}
}
