package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// emptyWALsTime is the time after which a stopping node begins no further checkpoint.
const emptyWALsTime = 2 * time.Second

// leaveWALs prepares the WALs of a stopping single voter for its absence. It returns an error if a removed WAL's commits
// end with this process.
func (u *upkeep) leaveWALs(orderly bool) error {
	var group errgroup.Group // without a limit, because a recovery mostly waits for the files to be still
	for _, d := range u.databases.All() {
		if d.SoleWAL.Removed() {
			group.Go(func() error { return d.SoleWAL.RestoreAtStop(context.Background()) })
		}
	}
	err := group.Wait()
	if orderly {
		u.emptyWALs()
	}
	for _, d := range u.databases.All() {
		if err := d.SoleWAL.StampRemaining(); err != nil {
			u.log.Warn("cannot record that the database needs its -wal file; keep them together", "database", d.Name, "error", err)
		}
	}
	return err
}

// emptyWALs empties the WALs of a stopping single voter, so that SQLite does not replay them over a backup that an
// operator copies into place. A WAL that stays loses nothing, so a failure does not fail the stop.
func (u *upkeep) emptyWALs() {
	if u.disks.Err() != nil { // an fsync could hang
		return
	}
	began := time.Now()
	var skipped atomic.Int64
	var group errgroup.Group
	group.SetLimit(fsyncConcurrency)
	for _, d := range u.databases.All() {
		group.Go(func() error {
			if time.Since(began) >= emptyWALsTime {
				skipped.Add(1)
			} else if err := d.SoleWAL.Empty(context.Background()); err != nil {
				u.log.Warn("cannot empty the WAL before stopping; keep the -wal file with its database", "database", d.Name, "error", err)
			}
			return nil
		})
	}
	_ = group.Wait() // the goroutines always return nil
	if skipped.Load() > 0 {
		u.log.Info("no time is left to empty more WALs before stopping; keep the -wal files with their databases",
			"databases", skipped.Load())
	}
}
