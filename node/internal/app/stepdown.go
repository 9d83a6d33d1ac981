package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/network"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/child"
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

// errDeposed means that this node lost the primary role before it could hand the role over.
var errDeposed = errors.New("this node is no longer primary")

// keepsFailing reports whether a primary should give up its role because its application keeps failing.
//
// It returns false for an application version that was deployed in the current epoch and has never worked. The
// next primary probably has the same version on disk. Promoting that node could restart its working application
// into the broken version.
func keepsFailing(s child.State, epoch, deployEpoch uint64) bool {
	return epoch != 0 && s.BackingOff && s.Failures >= maxFailures && (!s.Trial || deployEpoch != epoch)
}

// stepDownOnFailure watches the application until ctx is done. If the application keeps failing while this node
// is primary, it tries to hand the primary role to another node.
func (a *Supervisor) stepDownOnFailure(ctx context.Context) {
	// handled is the time of the last application failure seen, so that each failure causes at most one attempt
	// to give up the primary role.
	var handled time.Time
	var handovers cooldown
	for {
		s, changed := a.child.State()
		if s.BackingOff && !s.Since.Equal(handled) {
			handled = s.Since
			if keepsFailing(s, a.epoch(), a.deployEpoch.Load()) {
				switch err := handovers.try(func() error { return a.StepDown(ctx) }); {
				case errors.Is(err, errDeposed): // There is no role left to hand over.
				case err != nil:
					a.Shared.Logger.Error("the application keeps failing, but this node stays primary", "reason", err)
				default:
					a.Shared.Logger.Warn("handed the primary role over, because the application keeps failing")
				}
			}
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
type cooldown struct{ last time.Time }

// try calls handOver and returns its error. If a call has succeeded within the last stepDownCooldown, it
// returns an error without calling handOver.
func (c *cooldown) try(handOver func() error) error {
	if time.Since(c.last) < stepDownCooldown {
		return errors.New("it has recently handed over for the same reason")
	}
	if err := handOver(); err != nil {
		return err
	}
	c.last = time.Now()
	return nil
}

// StepDown hands the primary role to another voter, in the order of a switchover. It skips voters whose own application
// is failing or still starting.
func (a *Supervisor) StepDown(ctx context.Context) error {
	s := a.Cluster.State()
	if s.Paused != nil {
		return errors.New("failover is paused")
	}
	ctx, cancel := context.WithTimeout(ctx, stepDownTimeout)
	defer cancel()
	err := errors.New("no other voter has a working application")
	for _, m := range a.Cluster.Successors(ctx) {
		if !slices.Contains(a.Cluster.Voters(), m.ID) || !a.worksOn(ctx, m.ID) {
			continue
		}
		if a.epoch() != s.Primary.Epoch { // The primary has already changed, so a switchover now would depose another node.
			return errDeposed
		}
		if err = a.Cluster.Switchover(ctx, m.ID); err == nil {
			return nil
		}
	}
	if a.epoch() != s.Primary.Epoch {
		return errDeposed
	}
	return err
}

// worksOn reports whether another node's application can be expected to serve if that node becomes primary.
func (a *Supervisor) worksOn(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var status api.Application
	return a.Cluster.Call(ctx, node, methodStatus, struct{}{}, &status) == nil && promotable(status)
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
