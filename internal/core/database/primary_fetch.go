package database

// This file fetches a database for which the primary has no usable data.

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// openOrFetch opens the database. If this node has no usable data for it, openOrFetch tries to get the data
// from another node.
func (r *Primary) openOrFetch(ctx context.Context) error {
	d := r.Database
	if r.Session.Compare != nil && d.TXLog.Last(d.Name).IsZero() {
		if err := r.Session.Compare(ctx, d); err != nil {
			return err
		}
	}
	if d.LacksReplica() && !r.Session.Sole() {
		if err := r.findReplica(ctx); err != nil {
			return err
		}
	}
	err := d.Open(ctx, true)
	// An empty file counts as missing, because a reader that opens a missing database creates one.
	nothing := errors.Is(err, dbfile.ErrAbsent) || sqlitedb.Refused(err) == sqlitedb.Empty
	if !d.TXLog.Last(d.Name).IsZero() || err != nil && !nothing {
		return err
	}
	if err == nil {
		if rowless, err := d.Rowless(ctx); err != nil {
			return err
		} else if !rowless {
			return r.completeSeed(ctx)
		}
	}
	if ferr := r.Session.Fetch(ctx, d); !errors.Is(ferr, ErrNoSource) {
		return errors.Join(ferr, d.Open(ctx, true))
	}
	if err != nil {
		return err
	}
	if r := d.Replica().Record(); !r.Mine || r.Open || !r.Position.IsZero() {
		return nil
	}
	// This empty database was made read-only while it waited for data from another node. No reachable node has
	// data for it, so make it writable again.
	_, _, err = d.Unfence(ctx, r.Session.mayWrite)
	return err
}

// completeSeed handles a file that has rows but no log. If it is this node's replica, a crash has interrupted its seed, and
// completeSeed repairs it from another node, as a follower would. It leaves any other file to [dbfile.Database.Adopt].
func (r *Primary) completeSeed(ctx context.Context) error {
	d := r.Database
	if !d.Replica().Record().Mine || r.Session.Registered == nil || !r.Session.Registered(d.Name) {
		return nil
	}
	if fenced, err := d.HasFenceMark(); err != nil || !fenced {
		return err
	}
	if err := r.Session.Fetch(ctx, d); !errors.Is(err, ErrNoSource) {
		return errors.Join(err, d.Open(ctx, true))
	}
	return nil
}

// findReplica copies the database from another node when the primary's own file is missing or unusable. If the
// file is missing, it first reserves the path with an empty read-only database. Otherwise an application could
// create a new database there, which might then be replicated in place of the real one.
func (r *Primary) findReplica(ctx context.Context) error {
	d := r.Database
	if d.Missing() {
		err := d.CreatePlaceholder()
		if r.abandoned(ctx) {
			return errAbandoned
		}
		if err != nil {
			return err
		}
	}
	if err := r.Session.Fetch(ctx, d); err != nil {
		d.Logger.Debug("cannot find a replica", "database", d.Name, "error", err)
		return fmt.Errorf("open %s: %w", d.Path, ErrLost)
	}
	return nil
}
