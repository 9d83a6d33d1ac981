package database

// This file lets a caller that knows its commit's position share a sync that has already started. A caller that joins
// Database.Syncs instead waits for that sync to end, and then for one of its own.

import (
	"context"

	"github.com/lsnode/lsnode/walstream"
)

// runningSync is a sync that has logged its commits, and waits for a quorum to store them.
type runningSync struct {
	pos  walstream.Position
	done chan struct{}
}

// BeginSync announces a sync up to pos. The caller must call end when that sync is over, and store its success in
// LastSync before.
func (d *Database) BeginSync(pos walstream.Position) (end func()) {
	s := &runningSync{pos: pos, done: make(chan struct{})}
	d.syncing.Store(s)
	return func() {
		d.syncing.CompareAndSwap(s, nil)
		close(s.done)
	}
}

// AwaitSynced reports whether a sync has confirmed pos. It first waits for the newest running sync if that includes pos, or
// until ctx is done. It starts no sync.
func (d *Database) AwaitSynced(ctx context.Context, pos walstream.Position) bool {
	if s := d.syncing.Load(); s != nil && Covers(&s.pos, pos) && !d.Synced(pos) {
		select {
		case <-s.done:
		case <-ctx.Done():
		}
	}
	return d.Synced(pos)
}

// Synced reports whether a sync in the term of pos has confirmed it, and the log still describes the database.
func (d *Database) Synced(pos walstream.Position) bool {
	return Covers(d.LastSync.Load(), pos) && d.Capture.Running() && !d.Unexplained()
}
