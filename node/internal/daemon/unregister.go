package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/api"
)

// lastCommitsTimeout limits how long Unregister waits for the archive, which it must be able to do without.
const lastCommitsTimeout = 10 * time.Second

// archiveLastCommits fences a database that is about to be unregistered, and uploads its commits. This cannot wait
// until afterwards, because an upload needs a quorum's acknowledgement. The caller must call resume, also after an
// error. It makes the database writable again if it is still registered.
func (g *registrar) archiveLastCommits(ctx context.Context, r *role.Session, name string) (resume func(), err error) {
	resume = func() {}
	if r.Archiver == nil {
		for _, m := range g.settings.Members() {
			if m.Report != nil && m.Report.Archives {
				return resume, fmt.Errorf("%s has an archive, but the primary has no --archive", m.Name)
			}
		}
		return resume, nil
	}
	d := g.databases.Known(name)
	if d == nil {
		return resume, nil
	}
	// The first upload keeps a slow or failing archive from blocking writers. If the file is unusable, the log still
	// has the commits that can be archived.
	_, _ = d.Flush(ctx)
	if err = r.Archiver.Flush(ctx, name); err == nil {
		resume = d.Suspend(ctx)
		err = errors.Join(ctx.Err(), r.Archiver.Flush(ctx, name))
	}
	if errors.Is(err, archiver.ErrUnknown) {
		err = nil
	}
	return resume, err
}

// Unregister implements [httpapi.Maintenance].
func (g *registrar) Unregister(ctx context.Context, name string) error {
	r, err := g.roles.Serving(ctx)
	if s := g.cluster.State(); err == nil && !s.IsRegistered(name) {
		err = api.ErrUnknownDatabase
		if slices.Contains(s.Skipped, name) {
			return g.confirmSkip(ctx, name)
		}
	}
	if err != nil {
		return fmt.Errorf("unregister %s: %w", name, err)
	}
	limit := lastCommitsTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/3)
	}
	archiving, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	resume, err := g.archiveLastCommits(archiving, r, name)
	defer resume()
	if err != nil {
		g.log.Warn("unregistering a database whose last commits may be missing from the archive; its files have them",
			"database", name, "error", err)
	}
	if err := g.unregister(ctx, name); err != nil {
		return fmt.Errorf("unregister %s: %w", name, err)
	}
	_ = g.markInArchive(ctx, r, name)
	return nil
}

// confirmSkip records that the operator does without a database that a recovery has skipped. No node has it open.
func (g *registrar) confirmSkip(ctx context.Context, name string) error {
	if err := g.cluster.RemoveDatabase(ctx, name); err != nil {
		return fmt.Errorf("unregister %s: %w", name, toAPIError(err))
	}
	return nil
}
