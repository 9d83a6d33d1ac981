// Package replication says what a majority of the voters has on disk: no failover takes that back.
package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

// Confirmer answers for a node. Its methods may be called at once.
type Confirmer struct {
	*role.Roles
	heartbeats *Heartbeats
	following  *Follower
}

// New returns a node's confirmer.
func NewConfirmer(r *role.Roles, h *Heartbeats, f *Follower) *Confirmer {
	return &Confirmer{Roles: r, heartbeats: h, following: f}
}

// Sync returns once everything that was committed
// to the database before the call is durable on a majority of the voters, this
// node among them. From then on no node can be promoted without it.
func (c *Confirmer) Sync(ctx context.Context, name string) (api.Synced, error) {
	r, err := c.Serving(ctx)
	if err != nil {
		return api.Synced{}, fmt.Errorf("sync %s: %w", name, err)
	}
	d := c.Databases.Known(name)
	if d == nil {
		return api.Synced{}, fmt.Errorf("sync %s: %w", name, api.ErrUnknownDatabase)
	}
	start := time.Now()
	for {
		own := false
		answer, err := d.Syncs.Do(ctx, func() (api.Synced, error) {
			own = true
			return c.syncOnce(ctx, r, d)
		})
		late := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
		switch {
		case err == nil:
			d.Counts.SyncTime.Observe(time.Since(start).Seconds())
			if closed := d.ClosedAt.Load(); closed != 0 {
				answer.OpenMS = max(time.Duration(dbfile.Clock()-closed).Milliseconds(), 1)
			}
			return answer, nil
		case own || !late:
			return answer, err
		case ctx.Err() != nil:
			d.Counts.SyncErrors.Inc()
			pos := d.TXLog.Last(name)
			return answer, c.notSynced(r, name, pos, r.Barrier.Holders(name, pos), ctx.Err())
		}
		// Whoever did it for all waits no longer, and we do.
	}
}

// syncOnce does one sync of a database for all who have asked for it by now.
func (c *Confirmer) syncOnce(ctx context.Context, r *role.Session, d *database.Database) (api.Synced, error) {
	pos, err := d.Flush(ctx)
	if err == nil && pos.Epoch != r.Epoch {
		err = fmt.Errorf("%w: it stands at %s", dbfile.ErrDeposed, pos)
	}
	if errors.Is(err, dbfile.ErrDeposed) {
		err = fmt.Errorf("%w: %w", api.ErrNotServed, err)
	}
	if err != nil {
		return api.Synced{}, fmt.Errorf("sync %s: %w", d.Name, err)
	}
	nodes, err := c.reachMajority(ctx, r, d, pos)
	if errors.Is(err, dbfile.ErrDeposed) {
		// Not "ask the primary": another one may have gone on without this commit.
		err = fmt.Errorf("%w: %w", api.ErrUnconfirmed, err)
	}
	if err != nil {
		d.Counts.SyncErrors.Inc()
		return api.Synced{}, c.notSynced(r, d.Name, pos, nodes, err)
	}
	return api.Synced{Bookmark: pos.Bookmark(), TXID: pos.TXID.String(), Nodes: c.NodeNames(nodes)}, nil
}

// notSynced says how far a sync has come that some nodes have answered.
func (c *Confirmer) notSynced(r *role.Session, name string, pos walstream.Position, nodes []string, err error) error {
	return &api.NotSynced{Database: name, Position: pos, Nodes: c.NodeNames(nodes),
		Reached: r.Barrier.Majority().TXIDs[name], Err: err}
}

// reachMajority makes a position durable here and on a majority. The others are
// asked first, and work meanwhile.
func (c *Confirmer) reachMajority(ctx context.Context, r *role.Session, d *database.Database,
	pos walstream.Position) ([]string, error) {
	defer r.Barrier.Want(r.Ctx, d.Name, pos)()
	if err := c.syncOwn(ctx, r, d, pos); err != nil {
		return nil, err
	}
	nodes, err := r.Barrier.Wait(ctx, r.Ctx, d.Name, pos)
	if err != nil {
		return nodes, err
	}
	if !r.Valid() || c.Session() != r {
		return nodes, dbfile.ErrDeposed
	}
	c.heartbeats.ShowSynced(r)
	return nodes, nil
}

// syncOwn counts this node in once its log is on disk. Where it is the only
// voter, its database's file decides at the next start, so that has to be on
// disk as well; where there are two, it may be the only one soon.
func (c *Confirmer) syncOwn(ctx context.Context, r *role.Session, d *database.Database, pos walstream.Position) error {
	if err := c.Shared.TXLog.Sync(ctx); err != nil {
		return err
	}
	if len(c.Cluster.VotingHosts()) <= 2 {
		if err := d.SyncFiles(ctx); err != nil {
			return err
		}
	}
	r.Barrier.Has(c.Cluster.Self(), map[string]walstream.Position{d.Name: pos})
	return nil
}

// MayBeSole makes everything that was acknowledged durable in the databases'
// files too, as it has to be on a node that becomes the only voter.
func (c *Confirmer) MayBeSole() bool {
	for _, d := range c.Databases.All() {
		if err := d.SyncFiles(context.Background()); err != nil && !errors.Is(err, dbfile.ErrAbsent) {
			c.Shared.Logger.Warn("a database's file can't be made durable: this node may not be the only voter", "error", err)
			return false
		}
	}
	return true
}
