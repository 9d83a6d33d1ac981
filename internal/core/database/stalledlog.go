package database

import (
	"context"
	"time"
)

// slowShip is the duration of a Ship call after which the primary starts to check for a stalled log.
const slowShip = 100 * time.Millisecond

// watchShip blocks the database's writers while a stalled log keeps the current transaction from being sent, because
// a failover would lose their commits. That is the last resort, since the log buffers appends in memory. Call the
// returned function when the transaction is shipped.
func (r *Primary) watchShip() (stop func()) {
	if r.Session.LogStalled == nil {
		return func() {}
	}
	// The writers stay blocked beyond the end of the term, because the database cannot be fenced before Ship returns.
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	timer := time.AfterFunc(slowShip, func() {
		defer close(done)
		for ctx.Err() == nil {
			if r.Session.LogStalled(ctx, r.Database.Path) {
				r.holdWriters(ctx)
			}
		}
	})
	return func() {
		cancel()
		if !timer.Stop() {
			<-done
		}
	}
}

// holdWriters holds the write lock until the log continues or ctx is done.
func (r *Primary) holdWriters(ctx context.Context) {
	d := r.Database
	lock, err := d.File.LockWrite(ctx)
	if err == nil {
		d.Logger.Warn("blocking writers until the disk of the data directory responds, because their commits cannot be sent",
			"database", d.Name)
		for r.Session.LogStalled(ctx, d.Path) { // each call waits
		}
		err = lock.Release()
	}
	if err != nil && ctx.Err() == nil {
		d.Logger.Warn("cannot block writers while the log stalls", "database", d.Name, "error", err)
	}
}
