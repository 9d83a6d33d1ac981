package database

// This file adds a primary's database to the cluster state.

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
)

// ensureRegistered adopts and registers a database that has no transaction log yet. Any other database must pass
// checkNewest, and is registered if the cluster state lacks it.
func (r *Primary) ensureRegistered(ctx context.Context) error {
	d := r.Database
	if d.TXLog.Last(d.Name).IsZero() {
		if err := d.Adopt(ctx, r.Session.Epoch, r.register); err != nil {
			return fmt.Errorf("adopt %s: %w", d.Path, err)
		}
		return d.Unadopted.EndComparison()
	}
	if err := r.checkNewest(ctx); err != nil {
		return err
	}
	// The node may have created the log earlier, and then crashed or failed to register the database.
	if r.Session.Registered != nil && !r.Session.Registered(d.Name) {
		if err := r.register(ctx, d.Name); err != nil {
			return fmt.Errorf("register %s: %w", d.Name, err)
		}
	}
	return nil
}

// register adds the database to the cluster state, after which followers copy it. It fails once a handover is fencing
// the databases. Otherwise [Phase.BeginFence] waits until endAdding, so that the successor gets this database too.
func (r *Primary) register(ctx context.Context, name string) error {
	r.added = r.Session.Phase.beginAdding()
	if r.Session.Phase.HandingOver() {
		return dbfile.ErrDeposed
	}
	last := r.Database.TXLog.Last(name)
	r.noteCommit(last, 0)
	r.record(last)
	return r.Session.Register(ctx, name)
}

func (r *Primary) endAdding() {
	if r.added != nil {
		r.added()
		r.added = nil
	}
}

func (r *Primary) checkNewest(ctx context.Context) error {
	if r.Session.Newest == nil {
		return nil
	}
	return r.Session.Newest(ctx, r.Database.Name)
}
