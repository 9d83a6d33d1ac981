package archiving

import (
	"context"
	"os"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/walstream"
)

// MayHold reports whether the archive may have a database, without contacting it. That is not so if this node has never
// reached it and no primary has reported an upload.
func (a *Archives) MayHold(name string) bool {
	if len(a.destinations) == 0 {
		return false
	}
	_, err := os.Stat(a.destinations[0].markerPath())
	return err == nil || len(a.Cluster.State().Archive[name]) > 0
}

// RestoreMissing implements [database.Session].Restore for the primary of the given epoch.
func (a *Archives) RestoreMissing(ctx context.Context, epoch walstream.Epoch, d *database.Database) error {
	// The store's own retries take minutes, during which the operator would get no advice.
	sources := a.RestoreSources()
	for i, at := range sources {
		sources[i].Open = func(ctx context.Context) (store.Store, error) {
			st, err := a.OpenStore(ctx, at.URL)
			if err != nil {
				return nil, err
			}
			ctx, cancel := context.WithTimeout(ctx, restore.ShortPatience)
			defer cancel()
			return st, a.checkOwned(ctx, st)
		}
	}
	p, err := a.FindIn(ctx, sources, d.Name, restore.Target{After: a.Cluster.State().Deleted[d.Name]}, seedTimeout)
	if onlyAbsent(err) {
		d.Logger.Warn("the database file is missing, and the archive does not have it", "database", d.Name, "path", d.Path)
		return nil
	} else if err != nil {
		return err
	}
	return a.ReadPoint(ctx, p, func(p *restore.Point) error { return d.RebuildFromArchive(ctx, epoch, p) })
}
