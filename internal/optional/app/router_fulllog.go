package app

// This file confirms the requests of a sole voter whose log has no room. Its files override its log, so their fsync suffices.

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/catalog"
)

// confirmsFiles reports whether a database's commits are confirmed without the log.
func (r *router) confirmsFiles(name string) bool {
	d := r.Databases.Known(name)
	return d != nil && d.LogFull() && proxied(r.Config, name) && r.Cluster.SoleVoter()
}

// syncDatabase waits until a database's commits are on a quorum.
func (w *syncWindow) syncDatabase(ctx context.Context, name string) error {
	return w.throughLogOrFiles(ctx, name, func() error { return w.syncRecorded(ctx, name) })
}

// flushOrSyncFiles logs a database's commits, or makes them durable without the log.
func (w *syncWindow) flushOrSyncFiles(ctx context.Context, name string) error {
	return w.throughLogOrFiles(ctx, name, func() error { return w.flush(ctx, name, true) })
}

// throughLogOrFiles calls throughLog, and syncs the database's files instead if the log has no room before or after that call.
func (w *syncWindow) throughLogOrFiles(ctx context.Context, name string, throughLog func() error) error {
	if !w.confirmsFiles(name) {
		if err := throughLog(); err == nil || !w.confirmsFiles(name) {
			return err
		}
	}
	return w.syncFiles(ctx, name)
}

// syncFiles makes a database's files durable, unless they are unchanged since the last time. Every write gets here for every
// database that the log has refused, because it may have read their commits.
func (w *syncWindow) syncFiles(ctx context.Context, name string) error {
	began := catalog.FileClock()
	if synced, ok := w.filesSynced.Load(name); ok {
		at := synced.(time.Time)
		clockSetBack := at.After(began)
		if !clockSetBack && !w.Databases.ModifiedSince(name, at) && !w.Databases.OpenWALModifiedSince(name, at) {
			return nil
		}
	}
	if err := w.SyncUnlogged(ctx, w.term, name); err != nil {
		return err
	}
	w.filesSynced.Store(name, began)
	return nil
}
