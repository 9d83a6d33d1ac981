package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/api"
)

// Pause implements [httpapi.Maintenance].
func (n *Node) Pause(ctx context.Context) error { return toAPIError(n.cluster.Pause(ctx)) }

// Resume implements [httpapi.Maintenance].
func (n *Node) Resume(ctx context.Context) error { return toAPIError(n.cluster.Resume(ctx)) }

// pauseStatus returns who paused failover and when, or nil if failover is not paused.
func (n *Node) pauseStatus() *api.Pause {
	p := n.cluster.State().Paused
	if p == nil {
		return nil
	}
	return &api.Pause{Since: p.Since.Format(time.RFC3339), By: p.By}
}

// Register implements [httpapi.Maintenance].
func (n *Node) Register(ctx context.Context, name, path string) (err error) {
	r, err := n.roles.Serving(ctx)
	if err != nil {
		return fmt.Errorf("register %s: %w", name, err)
	}
	if st, err := os.Stat(path); !filepath.IsAbs(path) || err != nil || !st.Mode().IsRegular() {
		return fmt.Errorf("register %s: %w: %q is not a file on this node's host; create the database first, "+
			"and pass its absolute path", name, api.ErrRefused, path)
	}
	wasUnregistered := n.cluster.State().IsUnregistered(name)
	if n.databases.Known(name) != nil && !wasUnregistered {
		// The file of an undeleted database is registered automatically if it is restored to its former path.
		if at, _ := n.registry.Lookup(name); at == path && !n.registry.Purged(name).End.IsZero() {
			return n.awaitCaptured(ctx, r, name, path)
		}
		return fmt.Errorf("register %s: %w: a database with this name is already registered", name, api.ErrRefused)
	}
	if slices.Contains(n.databases.PendingDeletions(), name) {
		return fmt.Errorf("register %s: %w: the deleted database with this name is not removed from this host yet", name,
			api.ErrRefused)
	}
	if wasUnregistered {
		if err := n.others.CheckCanReregister(ctx, name, r.Epoch); err != nil {
			return fmt.Errorf("register %s: %w", name, err)
		}
	}
	// Other hosts may have different files for the same database. The operator passed this file to "lsnode
	// register", so prefer it as the database's initial content.
	defer n.initial.Prefer(name)()
	// The name of a deleted database stays detached until it is used again.
	if !wasUnregistered && n.registry.Detached(name) {
		if err := n.registry.Reattach(name); err != nil {
			return fmt.Errorf("register %s: %w", name, err)
		}
		defer func() {
			if err != nil && !n.cluster.State().IsRegistered(name) {
				err = errors.Join(err, n.registry.Detach(name))
			}
		}()
	}
	if err := n.yieldEscapedName(ctx, name, path); err != nil {
		return fmt.Errorf("register %s: %w", name, err)
	}
	if err := n.registry.Register(name, path); err != nil {
		return fmt.Errorf("register %s: %w", name, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.registry.Forget(name))
		}
	}()
	if wasUnregistered {
		if err := n.reregister(ctx, name); err != nil {
			return fmt.Errorf("register %s: %w", name, toAPIError(err))
		}
		defer func() {
			if err != nil {
				undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), catalog.FenceWait)
				defer cancel()
				err = errors.Join(err, n.cluster.RemoveDatabase(undo, name))
			}
		}()
	}
	if err := n.awaitCaptured(ctx, r, name, path); err != nil {
		return err
	}
	n.databases.RememberPaths()
	if wasUnregistered {
		_ = n.markInArchive(ctx, r, name)
	}
	return nil
}

// reregister resumes replication of a database that was unregistered. Changes that applications made to the
// file in the meantime count as new commits.
//
// It passes epoch 0 to AddDatabase. AddDatabase takes a nonzero epoch to mean that the database starts out
// empty in that epoch, which would invalidate the existing replicas.
func (n *Node) reregister(ctx context.Context, name string) error {
	if d := n.databases.Peek(name); d != nil {
		if err := d.AcceptCurrentFile(ctx); err != nil {
			return err
		}
	}
	if err := n.cluster.NameFile(ctx, name, n.databases.FileName(name)); err != nil {
		return err
	}
	return n.cluster.AddDatabase(ctx, name, 0)
}

// awaitCaptured blocks until this primary captures the database's commits for replication. It returns an
// error if the file cannot be replicated or has not been created, if this node stops being primary, or if
// ctx is done.
func (n *Node) awaitCaptured(ctx context.Context, r *role.Session, name, path string) error {
	for range n.databases.Changes(ctx) {
		if d := n.databases.Known(name); d != nil {
			switch s := d.Progress.Status(name, path, time.Now()); s.State {
			case api.StatePrimary:
				return nil
			case api.StateRefused, api.StateUnmade:
				return fmt.Errorf("register %s: %w: %s", name, api.ErrRefused, s.Error)
			}
		}
		if r.Ctx.Err() != nil {
			return fmt.Errorf("register %s: %w", name, n.roles.NotPrimary())
		}
	}
	return fmt.Errorf("register %s: wait for replication to start: %w", name, ctx.Err())
}

// unregister stops the replication of a database, unless that has happened already, and waits until this node has
// closed the database.
func (n *Node) unregister(ctx context.Context, name string) error {
	if n.cluster.State().IsRegistered(name) {
		if err := n.registry.Forget(name); err != nil {
			return err
		}
		if err := n.cluster.RemoveDatabase(ctx, name); err != nil {
			return toAPIError(err)
		}
	}
	if !n.databases.Await(ctx, func() bool { return n.databases.Known(name) == nil }) {
		return fmt.Errorf("the database is unregistered, but this node has not closed it yet: %w", ctx.Err())
	}
	return nil
}

// Reseed implements [httpapi.Maintenance].
func (n *Node) Reseed(ctx context.Context, node string) error {
	m, ok := n.cluster.State().Find(node)
	if !ok {
		return fmt.Errorf("%w: %s", api.ErrUnknownNode, node)
	}
	if err := n.cluster.Call(ctx, m.ID, replication.MethodReseed, struct{}{}, nil); err != nil {
		if rpcErr, ok := errors.AsType[*rpc.Error](err); ok {
			return fmt.Errorf("%s: %w: %s", m.Name, api.ErrRefused, rpcErr.Message)
		}
		return fmt.Errorf("query node %s: %w", m.Name, err)
	}
	return nil
}
