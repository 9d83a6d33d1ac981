package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
)

// Ready implements node.Running.Ready.
func (r *Running) Ready(ctx context.Context) error {
	if err := r.await(ctx, func(n *Node) (missing, fatal error) { return n.checkOpenable(), nil }); err != nil {
		return fmt.Errorf("wait for the databases: %w", err)
	}
	return nil
}

// await polls the serving node until check reports that nothing is missing, or returns a fatal error.
func (r *Running) await(ctx context.Context, check func(*Node) (missing, fatal error)) error {
	poll := backoff.Backoff{Min: time.Millisecond, Max: 100 * time.Millisecond}
	for {
		missing := errors.New("the node is not serving")
		if n := r.node.Load(); n != nil {
			var fatal error
			if missing, fatal = check(n); fatal != nil {
				return fatal
			}
		}
		if missing == nil {
			return nil
		}
		select {
		case <-r.done:
			return errors.Join(ErrStopped, r.err)
		case <-ctx.Done():
			return fmt.Errorf("%v: %w", missing, ctx.Err())
		case <-time.After(poll.Next()):
		}
	}
}

// checkOpenable returns nil if [Running.Ready] may return.
func (n *Node) checkOpenable() error {
	role := n.roles.Reported()
	err := n.readiness.Ready()
	switch {
	case n.handover.Stopping():
		return errors.New("the node is stopping")
	case role != n.roles.Reported(), role == api.RoleCandidate:
		return errors.Join(errors.New("an election is in progress"), err)
	case role == api.RolePrimary:
		if unready, ok := errors.AsType[*api.Error](err); ok && len(unready.Unmade) > 0 {
			return nil
		}
		return err
	case err != nil, role == api.RoleWitness:
		return err
	}
	// A follower counts as ready before it has heard of a database, but a connection to its placeholder would break.
	for _, db := range n.cfg.Databases {
		d := n.databases.Known(db.Name)
		served := d != nil && d.Progress.State().Served()
		if !served && slices.Contains(n.databases.Names(), db.Name) {
			return fmt.Errorf("%s has no replica yet", db.Name)
		}
	}
	return nil
}
