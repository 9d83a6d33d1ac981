package archiver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/compose"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// snapshot uploads a snapshot of the last archived state. It builds the snapshot by merging the archive's own
// objects, which also verifies them. If the archive turns out to be unusable, or was found to be so earlier, it
// reads the live database at its current position instead.
func (a *Archiver) snapshot(ctx context.Context, d *Database) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("archive a snapshot of %s: %w", d.name, err)
		}
	}()
	s, err := a.cfg.Node.Store(ctx)
	if err != nil {
		return err
	}
	var f *ltxfile.File
	var c layout.Contents
	replace := a.prepareSnapshot(d)
	if !d.heal {
		err = a.withRepair(ctx, s, d, func() (err error) {
			f, c, err = compose.Snapshot(ctx, a.cfg.Dir, s, d.name, a.archived(d))
			return err
		})
		if Unusable(err) {
			a.cfg.Logger.Error("the archive cannot be restored; continuing from a new snapshot", "database", d.name,
				"error", err)
			a.cfg.Observe(Event{Database: d.name, Kind: KindError, Time: time.Now()})
			d.heal = true
		}
	}
	if d.heal {
		f, c, err = a.fromDatabase(ctx, d)
	}
	if err != nil {
		return err
	}
	put := a.putSnapshot
	if replace || d.heal {
		put = a.replaceSnapshot
	}
	o, err := put(ctx, s, d, f, c)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	d.heal = false
	pos := walstream.Position{Epoch: c.Epoch, TXID: o.Max, Checksum: c.Post}
	a.update(d, func(p *planner, now time.Time) {
		if p.tests.damaged {
			d.errs[laneTest] = nil
		}
		p.madeSnapshot(pos, now)
	})
	return nil
}

// prepareSnapshot reports whether the coming snapshot merely refreshes the archive of an unchanged database,
// without having been requested. Such a snapshot may have the same key as an existing one, which the caller
// must then replace.
//
// If a test restore has found damage, prepareSnapshot also arranges for the snapshot to be read from the live
// database.
func (a *Archiver) prepareSnapshot(d *Database) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if d.plan.distrusted {
		d.plan.distrusted, d.heal, d.proven = false, true, nil
	}
	return !d.plan.wanted && !d.plan.changed
}

// Unusable reports whether a restore error is caused by the contents of the archive, so that a retry will not
// help. The archive may be incomplete, damaged, encrypted with an unavailable key, or lack the requested
// restore point.
func Unusable(err error) bool {
	return damaged(err) || errors.Is(err, store.ErrSealed) || errors.Is(err, restore.ErrMissing) ||
		errors.Is(err, restore.ErrDamaged) || errors.Is(err, ltxfile.ErrPageSize) ||
		errors.Is(err, restore.ErrNoDatabase) || errors.Is(err, restore.ErrTooEarly) || errors.Is(err, restore.ErrTooLate) ||
		errors.Is(err, restore.ErrBetween)
}
