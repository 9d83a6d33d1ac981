package replication

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/api"
)

// SyncAlone is like [Syncer.Sync] in the given term, but confirms the commits with one copy; see package onecopy. It
// shares no work with Sync, whose callers may be waiting for the standby.
func (c *Syncer) SyncAlone(ctx context.Context, r *role.Session, name string) error {
	d := c.Databases.Known(name)
	if d == nil {
		return fmt.Errorf("sync %s: %w", name, api.ErrUnknownDatabase)
	}
	pos, err := flushInTerm(ctx, r, d)
	if err != nil {
		return err
	}
	if err := c.syncLocal(ctx, r, d, pos); err != nil {
		return fmt.Errorf("sync %s: %w", name, err)
	}
	if err := r.OneCopy.Cover(ctx, name, pos); err != nil {
		return err
	}
	if !r.Valid() || c.Session() != r {
		return fmt.Errorf("sync %s: %w: %w", name, api.ErrUnconfirmed, dbfile.ErrDeposed)
	}
	r.Unconfirmed.Confirm(name, pos) // otherwise each later write would sync every database that the standby lacks
	return nil
}
