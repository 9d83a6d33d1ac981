package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/initial"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/node/api"
)

// registrar registers, unregisters and deletes the cluster's databases.
type registrar struct {
	log       *slog.Logger
	cluster   *cluster.Cluster
	registry  *catalog.Registry
	databases *catalog.Set
	shared    *dbfile.Shared
	roles     *role.Roles
	settings  *settings.Exchange
	archive   *archiving.Current
	others    *replication.Peers
	initial   *initial.Files

	// caughtUp is the first cluster state known to have all deletions from before this node started, or nil.
	caughtUp atomic.Pointer[state.State]
}

// Register implements [httpapi.Maintenance].
func (g *registrar) Register(ctx context.Context, name, path string) (err error) {
	r, err := g.roles.Serving(ctx)
	if err != nil {
		return fmt.Errorf("register %s: %w", name, err)
	}
	if st, err := os.Stat(path); !filepath.IsAbs(path) || err != nil || !st.Mode().IsRegular() {
		return fmt.Errorf("register %s: %w: %q is not a file on this node's host; create the database first, "+
			"and pass its absolute path", name, api.ErrRefused, path)
	}
	wasUnregistered := g.cluster.State().IsUnregistered(name)
	if g.databases.Known(name) != nil && !wasUnregistered {
		// The file of an undeleted database is registered automatically if it is restored to its former path.
		if at, _ := g.registry.Lookup(name); at == path && !g.registry.Purged(name).End.IsZero() {
			return g.awaitCaptured(ctx, r, name, path)
		}
		return fmt.Errorf("register %s: %w: a database with this name is already registered", name, api.ErrRefused)
	}
	if slices.Contains(g.databases.PendingDeletions(), name) {
		return fmt.Errorf("register %s: %w: the deleted database with this name is not removed from this host yet", name,
			api.ErrRefused)
	}
	if wasUnregistered {
		if err := g.others.CheckCanReregister(ctx, name, r.Epoch); err != nil {
			return fmt.Errorf("register %s: %w", name, err)
		}
	}
	// Other hosts may have different files for the same database. The operator passed this file to "lsnode
	// register", so prefer it as the database's initial content.
	defer g.initial.Prefer(name)()
	// The name of a deleted database stays detached until it is used again.
	if !wasUnregistered && g.registry.Detached(name) {
		if err := g.registry.Reattach(name); err != nil {
			return fmt.Errorf("register %s: %w", name, err)
		}
		defer func() {
			if err != nil && !g.cluster.State().IsRegistered(name) {
				err = errors.Join(err, g.registry.Detach(name))
			}
		}()
	}
	if err := g.yieldEscapedName(ctx, name, path); err != nil {
		return fmt.Errorf("register %s: %w", name, err)
	}
	if err := g.registry.Register(name, path); err != nil {
		return fmt.Errorf("register %s: %w", name, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.registry.Forget(name))
		}
	}()
	if wasUnregistered {
		if err := g.reregister(ctx, name); err != nil {
			return fmt.Errorf("register %s: %w", name, toAPIError(err))
		}
		defer func() {
			if err != nil {
				undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), catalog.FenceWait)
				defer cancel()
				err = errors.Join(err, g.cluster.RemoveDatabase(undo, name))
			}
		}()
	}
	if err := g.awaitCaptured(ctx, r, name, path); err != nil {
		return err
	}
	g.databases.RememberPaths()
	if wasUnregistered {
		_ = g.markInArchive(ctx, r, name)
	}
	return nil
}

// reregister resumes replication of a database that was unregistered. Changes that applications made to the
// file in the meantime count as new commits.
//
// It passes epoch 0 to AddDatabase. AddDatabase takes a nonzero epoch to mean that the database starts out
// empty in that epoch, which would invalidate the existing replicas.
func (g *registrar) reregister(ctx context.Context, name string) error {
	if d := g.databases.Peek(name); d != nil {
		if err := d.AcceptCurrentFile(ctx); err != nil {
			return err
		}
	}
	if err := g.cluster.NameFile(ctx, name, g.databases.FileName(name)); err != nil {
		return err
	}
	return g.cluster.AddDatabase(ctx, name, 0)
}

// awaitCaptured blocks until this primary captures the database's commits for replication. It returns an
// error if the file cannot be replicated or has not been created, if this node stops being primary, or if
// ctx is done.
func (g *registrar) awaitCaptured(ctx context.Context, r *role.Session, name, path string) error {
	for range g.databases.Changes(ctx) {
		if d := g.databases.Known(name); d != nil {
			switch s := d.Progress.Status(name, path, time.Now()); s.State {
			case api.StatePrimary:
				return nil
			case api.StateRefused, api.StateUnmade:
				return fmt.Errorf("register %s: %w: %s", name, api.ErrRefused, s.Error)
			}
		}
		if r.Ctx.Err() != nil {
			return fmt.Errorf("register %s: %w", name, g.roles.NotPrimary())
		}
	}
	return fmt.Errorf("register %s: wait for replication to start: %w", name, ctx.Err())
}

// unregister stops the replication of a database, unless that has happened already, and waits until this node has
// closed the database.
func (g *registrar) unregister(ctx context.Context, name string) error {
	if g.cluster.State().IsRegistered(name) {
		if err := g.registry.Forget(name); err != nil {
			return err
		}
		if err := g.cluster.RemoveDatabase(ctx, name); err != nil {
			return toAPIError(err)
		}
	}
	if !g.databases.Await(ctx, func() bool { return g.databases.Known(name) == nil }) {
		return fmt.Errorf("the database is unregistered, but this node has not closed it yet: %w", ctx.Err())
	}
	return nil
}

// yieldEscapedName unregisters the database under whose escaped name the file at path was discovered, if any, so that
// the operator can register the file under another name. The file stays writable. Versions without escaped names need
// that registration, and the scripts for them use the chosen name.
func (g *registrar) yieldEscapedName(ctx context.Context, name, path string) error {
	old := g.registry.EscapedOwner(name, path)
	if old == "" {
		return nil
	}
	if err := catalog.CheckRoom(g.cluster.State(), name); err != nil {
		return err
	}
	// Stopping halfway would leave the file writable and unreplicated.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if err := g.databases.Rename(ctx, old, name, path); err != nil {
		return fmt.Errorf("unregister the file's discovered name %s: %w; repeat the command", old, err)
	}
	g.log.Warn("a discovered database continues under a registered name; "+
		"remove its former replicas with lsnode unregister --delete", "database", name, "former", old, "path", path)
	return nil
}
