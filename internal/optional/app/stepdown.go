package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/lsnode/lsnode/internal/core/autohandover"
	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/node/api"
)

const (
	// maxFailures is the number of consecutive application failures after which a primary tries to hand its
	// role to another node.
	maxFailures = 5
	// stepDownCooldown is the minimum time between two handovers of the primary role that this node makes
	// because its application keeps failing. Without it, an application that fails on every primary would pass
	// the role around constantly.
	stepDownCooldown = 10 * time.Minute
	// stepDownTimeout limits one attempt to hand the primary role over. statusTimeout limits the query for one
	// candidate's application status.
	stepDownTimeout = 30 * time.Second
	statusTimeout   = 2 * time.Second
)

// keepsFailing reports whether a primary should give up its role because its application keeps failing.
//
// It returns false for an application version that was deployed in the current epoch and has never worked. The
// next primary probably has the same version on disk. Promoting that node could restart its working application
// into the broken version. A release that has taken the role during its deploy does give it back.
func keepsFailing(s child.State, epoch, deployEpoch uint64) bool {
	return epoch != 0 && s.BackingOff && s.Failures >= maxFailures && (!s.Trial || deployEpoch != epoch)
}

// stepDownOnFailure watches the application until ctx is done. If the application keeps failing while this node
// is primary, it tries to hand the primary role to another node.
func (a *Supervisor) stepDownOnFailure(ctx context.Context) {
	var handovers cooldown
	watchFailures(ctx, a.child, func(s child.State) {
		a.lastFailure.Store(new(s.Since))
		if deployEpoch, _ := a.observeDeploy(); keepsFailing(s, a.epoch(), deployEpoch) {
			a.logStepDown("the application keeps failing", a.stepDown(ctx, &handovers))
		}
	})
}

// stepDownWithoutRelease is [Supervisor.stepDownOnFailure] for a node that runs only a job worker. A worker's failures cause no
// handover, except if this host lacks the release: it can win an election nevertheless, and no host would run jobs.
func (a *Supervisor) stepDownWithoutRelease(ctx context.Context) {
	handovers := cooldown{forWorker: true}
	watchFailures(ctx, a.worker.child, func(s child.State) {
		if s.Failures >= maxFailures && a.checkRelease() != nil {
			a.logStepDown("the job worker's --exec-dir is missing", a.stepDown(ctx, &handovers))
		}
	})
}

// logStepDown logs the result of [Supervisor.stepDown].
func (a *Supervisor) logStepDown(cause string, err error) {
	switch {
	case errors.Is(err, autohandover.ErrDeposed): // There is no role left to hand over.
	case err != nil:
		a.Shared.Logger.Error(cause+", but this node stays primary", "reason", err)
	default:
		a.Shared.Logger.Warn("handed the primary role over, because " + cause)
	}
}

// watchFailures calls onFailure at most once for each failure of a process, until ctx is done.
func watchFailures(ctx context.Context, process *child.Child, onFailure func(child.State)) {
	var handled time.Time
	for {
		s, changed := process.State()
		if s.BackingOff && !s.Since.Equal(handled) {
			handled = s.Since
			onFailure(s)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// cooldown lets this node hand the primary role to another node at most once per stepDownCooldown. Failed
// attempts do not count. The zero value allows a handover immediately.
type cooldown struct {
	last      time.Time
	forWorker bool // the target needs --exec-primary instead of --exec
}

// try calls handOver and returns its error, unless the target is ruled out or a call has succeeded within the last
// stepDownCooldown. A standby that has not failed is exempt from the cooldown. That cannot pass the role around, because
// each standby that hands over again has failed.
func (c *cooldown) try(target Candidate, handOver func() error) error {
	check := target.Check
	if c.forWorker {
		check = target.checkWorker
	}
	if err := check(); err != nil {
		return err
	}
	exempt := target.Standby && !FailsRepeatedly(target.Application)
	if !exempt && time.Since(c.last) < stepDownCooldown {
		return errors.New("this node has recently handed over for the same reason")
	}
	if err := handOver(); err != nil {
		return err
	}
	c.last = time.Now()
	return nil
}

// StepDown hands the primary role to another voter, in the order of a switchover, without a cooldown. It skips the
// voters that fail [Candidate.Check].
func (a *Supervisor) StepDown(ctx context.Context) error { return a.stepDown(ctx, new(cooldown)) }

func (a *Supervisor) stepDown(ctx context.Context, handovers *cooldown) error {
	epoch := a.epoch()
	if err := a.checkGate(epoch); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stepDownTimeout)
	defer cancel()
	var errs []error
	for _, m := range a.Cluster.Successors(ctx) {
		if !a.Cluster.IsVoter(m.ID) {
			continue
		}
		target, err := a.queryCandidate(ctx, m.ID)
		if refusal := a.checkGate(epoch); refusal != nil { // the queries take time
			return refusal
		}
		if err == nil {
			err = handovers.try(target, func() error { return a.Cluster.Switchover(ctx, m.ID) })
		}
		if err == nil {
			return nil
		}
		errs = append(errs, fmt.Errorf("hand over to %s: %w", m.Name, err))
	}
	return cmp.Or(a.checkGate(epoch), errors.Join(errs...), errors.New("no other voter can become primary"))
}

// checkGate returns an error unless a failing application may now end this node's term of the given epoch.
func (a *Supervisor) checkGate(epoch uint64) error {
	return autohandover.FailingApplication.Check(autohandover.Facts{State: a.Cluster.State(), Epoch: a.epoch(),
		SoleVoter: a.Cluster.SoleVoter(), Stopping: a.intent.stopping.Load()}, epoch)
}

// CheckPromotable returns an error if this host's application is not expected to serve writes after a promotion.
func (a *Supervisor) CheckPromotable(ctx context.Context) error {
	if status := a.Status(); status != nil && !promotable(*status) {
		return fmt.Errorf("its application is %s", status.State)
	}
	if a.Config.Exec != "" || a.Config.Hooks.OnPromote != "" { // the promotion may start the application
		return nil
	}
	for _, route := range a.Config.Proxies {
		if err := checkAccepting(ctx, route.Target); err != nil {
			return fmt.Errorf("its application does not respond: %w", err)
		}
	}
	return nil
}

// checkAccepting returns an error unless a server handles a new connection. The kernel completes connections even for a
// process that hangs, so checkAccepting closes its own side and waits for the server to react. It sends no request.
func checkAccepting(ctx context.Context, address string) error {
	conn, err := network.From(ctx).Dial(ctx, net.Dialer{Timeout: statusTimeout}, address)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if tcp, ok := conn.(*net.TCPConn); ok {
		// These calls fail only if the connection has ended, which Read reports too.
		_, _ = tcp.CloseWrite(), conn.SetReadDeadline(time.Now().Add(statusTimeout))
		if _, err := conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("%s has not handled a connection within %v", address, statusTimeout)
		}
	}
	return ctx.Err()
}

// promotable reports whether an application runs, or is stopped until its node becomes primary.
func promotable(status api.Application) bool {
	return status.State == api.ApplicationRunning || status.State == api.ApplicationStopped
}
