package sqlitedb

import "context"

// Look is the former name of [DB.RecentSnapshot].
//
// Deprecated: Use [DB.RecentSnapshot].
func (db *DB) Look(ctx context.Context) (*Snapshot, error) { return db.RecentSnapshot(ctx) }
