package replication

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
)

// unloggedPoll is how often a sole voter checks whether its log has caught up with commits that it has confirmed without it.
const unloggedPoll = 500 * time.Millisecond

// SyncUnlogged is like [Syncer.Sync] for a sole voter whose log has no room. It makes the commits durable in the database's
// files, from which that node restarts. No other node becomes a voter until it has those commits.
func (c *Syncer) SyncUnlogged(ctx context.Context, r *role.Session, name string) error {
	d := c.Databases.Known(name)
	if d == nil {
		return fmt.Errorf("sync %s: %w", name, api.ErrUnknownDatabase)
	}
	first, err := r.Barrier.NoteUnlogged(ctx, name)
	if first {
		go c.syncOnceLogged(r, name)
	}
	if err == nil {
		err = d.SyncWithoutLog(ctx)
	}
	if err != nil {
		return fmt.Errorf("sync %s without the full transaction log: %w", name, err)
	}
	return nil
}

// syncOnceLogged replaces a database's confirmations without the log by an ordinary sync, as soon as the log has room. A new
// voter needs every commit that a sync has confirmed.
func (c *Syncer) syncOnceLogged(r *role.Session, name string) {
	for backoff.Sleep(r.Ctx, unloggedPoll) {
		ticket, d := r.Barrier.UnloggedTicket(name), c.Databases.Known(name)
		if d != nil && d.LogFull() {
			continue
		}
		if d != nil && c.Cluster.State().IsRegistered(name) {
			if _, err := c.Sync(r.Ctx, name); err != nil {
				continue
			}
		}
		if r.Barrier.ClearUnlogged(name, ticket) {
			return
		}
	}
}
