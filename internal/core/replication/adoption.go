package replication

import (
	"context"
	"fmt"
	"os"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/node/api"
)

// SyncOnceAdopted is like [Syncer.Sync], but first waits until the primary has adopted a file that an application has
// just created. The wait ends with ctx or with the term.
func (c *Syncer) SyncOnceAdopted(ctx context.Context, name string) (api.Synced, error) {
	d := c.Databases.Known(name)
	if d != nil && d.Capture.Running() {
		return c.Sync(ctx, name)
	}
	term, err := c.Serving(ctx)
	if err != nil {
		return api.Synced{}, fmt.Errorf("sync %s: %w", name, err)
	}
	if d == nil {
		c.Databases.Discover()
	}
	if err := c.awaitAdoption(ctx, term, name); err != nil {
		return api.Synced{}, fmt.Errorf("sync %s: %w", name, err)
	}
	synced, err := c.Sync(ctx, name)
	if err == nil && c.Session() != term { // A later term could have another node's file, which lacks the caller's commits.
		return api.Synced{}, fmt.Errorf("sync %s: %w", name, api.ErrUnconfirmed)
	}
	return synced, err
}

// awaitAdoption returns nil as soon as no adoption of the database is due, even if that is because it has failed.
func (c *Syncer) awaitAdoption(ctx context.Context, term *role.Session, name string) error {
	for range c.Databases.Changes(ctx) {
		if !c.adoptionDue(term, name) {
			return nil
		}
		if term.Ctx.Err() != nil {
			return api.ErrUnconfirmed
		}
		if d := c.Databases.Known(name); d != nil {
			d.Pacing.Hurry()
			if d.Progress.NotCreated() {
				notify.Signal(d.Retry)
			}
		}
	}
	return fmt.Errorf("%w: its new file is still being adopted: %w", api.ErrNotServed, ctx.Err())
}

// adoptionDue reports whether the database has a non-empty file that this term is about to replicate for the first time.
func (c *Syncer) adoptionDue(term *role.Session, name string) bool {
	unknownToCluster := !c.Cluster.State().IsRegistered(name)
	loggedInTerm := c.Shared.TXLog.First(name).Epoch == term.Epoch // the registration precedes the capture
	isNew := unknownToCluster || loggedInTerm
	if !isNew || c.Databases.Unregistered(name) {
		return false
	}
	d := c.Databases.Known(name)
	if d == nil {
		path, _ := c.Databases.Registry.Lookup(name)
		info, err := os.Stat(path)
		isLocal := c.Databases.Registry.Found(name) || c.Databases.Registry.Explicit(name)
		return isLocal && err == nil && info.Size() > 0
	}
	state := d.Progress.State()
	underWay := state == api.StateUnmade || state == api.StateFenced
	return underWay && !d.Missing()
}
