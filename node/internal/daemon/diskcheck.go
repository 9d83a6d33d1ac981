package daemon

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// diskCheckRest is how many times longer checkDisks rests than it works, so that it does not slow down a restart.
const diskCheckRest = 9

// checkDisks compares databases with the disk after a kill or a failed fsync, until ctx is done. A sync does that itself
// if it comes first, but an idle database must be repaired too before Linux evicts its unwritten pages.
func (u *upkeep) checkDisks(ctx context.Context) {
	for backoff.Until(ctx, coalesce.After(housekeepingInterval)) {
		for _, d := range u.databases.All() {
			if !d.Disk.Pending() {
				continue
			}
			began := time.Now()
			d.Unsynced.Add(d.Name)
			d.SyncChanged(ctx)
			if !backoff.Sleep(ctx, diskCheckRest*time.Since(began)) {
				return
			}
		}
	}
}
