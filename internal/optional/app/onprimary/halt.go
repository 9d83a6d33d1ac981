package onprimary

import (
	"context"
	"errors"
	"sync"
	"time"
)

// maxCommandWait limits the wait for commands other than workers. No host starts a job meanwhile, and an idle console
// never exits.
const maxCommandWait = time.Minute

// Halt prepares the handover of the given epoch. It admits no more commands, stops the workers, and waits until all commands
// have exited. After timeout, or when ctx is done, it only warns. If the handover fails, call [Registry.Resume].
//
// A worker has been told to stop, so it gets the whole timeout. The wait for other commands also ends after maxCommandWait,
// with the term, and when awaitOutage reports that the site is down, unless no other voter could serve it. awaitOutage must
// return when its context is done.
func (r *Registry) Halt(ctx context.Context, epoch uint64, timeout time.Duration, awaitOutage func(context.Context) bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	r.update(func() {
		r.halted = epoch
		for _, c := range r.running {
			if c.Worker {
				c.planKill(deadline)
			}
		}
	})
	if programs := append(r.awaited(workers), r.awaited(others)...); len(programs) > 0 {
		r.config.Logger.Info("waiting for the commands of lsnode on-primary", "programs", programs)
	}
	reason := r.awaitOthers(ctx, epoch, awaitOutage)
	if r.await(ctx, workers) != nil {
		r.config.Logger.Warn("no longer waiting for the commands of lsnode on-primary --worker, which are killed; "+
			"raise --exec-stop-timeout if they need longer", "programs", r.awaited(workers))
	}
	if programs := r.awaited(others); len(programs) > 0 {
		r.config.Logger.Warn("no longer waiting for the commands of lsnode on-primary, which continue read-only",
			"reason", reason, "programs", programs)
	}
}

// planKill keeps the earlier deadline if a switchover and a stop overlap, because the first handover ends the worker.
func (c *command) planKill(deadline time.Time) {
	if c.killAt.IsZero() || deadline.Before(c.killAt) {
		c.killAt = deadline
	}
}

// The reasons to stop waiting for the commands other than workers.
var (
	errTimeout  = errors.New("they did not exit in time; raise --exec-stop-timeout if they need longer, up to a minute")
	errTooLong  = errors.New("a handover waits at most a minute for them")
	errTermOver = errors.New("this node is no longer the primary")
	errOutage   = errors.New("the application is down, and the wait would prolong its outage")
)

// awaitOthers waits for the commands other than workers. It returns nil, or why it has stopped waiting.
func (r *Registry) awaitOthers(ctx context.Context, epoch uint64, awaitOutage func(context.Context) bool) error {
	if len(r.awaited(others)) == 0 {
		return nil
	}
	var watchers sync.WaitGroup
	defer watchers.Wait()
	wait, giveUp := context.WithCancelCause(context.WithoutCancel(ctx))
	defer giveUp(nil)
	watchers.Go(func() {
		select {
		case <-ctx.Done():
			giveUp(errTimeout)
		case <-time.After(maxCommandWait):
			giveUp(errTooLong)
		case <-r.config.TermOver(epoch):
			giveUp(errTermOver)
		case <-wait.Done():
		}
	})
	watchers.Go(func() {
		if !r.config.Role().SoleVoter && awaitOutage(wait) {
			giveUp(errOutage)
		}
	})
	return r.await(wait, others)
}

// await waits until Halt awaits no command of the given class. It returns the cause of ctx if that is done first.
func (r *Registry) await(ctx context.Context, of class) error {
	for {
		changed := r.changed.Next()
		if len(r.awaited(of)) == 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// class selects the workers or the other commands.
type class bool

const (
	workers class = true
	others  class = false
)

// awaited returns the programs of one class for which Halt waits.
func (r *Registry) awaited(of class) (programs []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	keepWriting := of == others && r.staysWritable
	if r.released || keepWriting {
		return nil
	}
	for _, c := range r.running {
		if class(c.Worker) == of {
			programs = append(programs, c.Program)
		}
	}
	return programs
}

// Resume admits commands again after a failed handover, unless the node is stopping.
func (r *Registry) Resume() { r.update(func() { r.halted = 0 }) }

// Close admits no more commands, because the node is stopping. It reports whether [Registry.Halt] would have to wait.
// If the databases stay writable, as on a sole voter, that applies only to the workers, which would otherwise be killed.
func (r *Registry) Close(staysWritable bool) (busy bool) {
	r.update(func() { r.closed, r.staysWritable = true, staysWritable })
	return len(r.awaited(workers))+len(r.awaited(others)) > 0
}

// Release makes all current and future calls of [Registry.Halt] return immediately. A shutdown calls it after its own wait,
// so that neither its attempts to hand over nor a concurrent switchover wait again.
func (r *Registry) Release() { r.update(func() { r.released = true }) }
