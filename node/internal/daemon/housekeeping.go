package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/disk"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/internal/sys/retained"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// housekeepingInterval is how often the node does periodic chores, such as refreshing database statistics and
// trimming the transaction log. The statistics of an idle database are refreshed only once every
// idleStatsRounds intervals.
const (
	housekeepingInterval = time.Second
	idleStatsRounds      = 30
)

// upkeep does the chores on the databases' files and the transaction log that do not depend on a term.
type upkeep struct {
	cfg       *Config
	log       *slog.Logger
	cluster   *cluster.Cluster
	databases *catalog.Set
	disks     *disk.Disks
	shared    *dbfile.Shared
	roles     *role.Roles
	archive   *archiving.Current
}

// housekeeping periodically refreshes the databases' WAL statistics, syncs the transaction log to disk, trims the
// log to its size limit and closes deleted files. It runs until ctx is done. It returns an error if a failed sync
// requires a restart.
func (u *upkeep) housekeeping(ctx context.Context) error {
	var moves uint64
	var movedAt time.Time
	for round := 0; backoff.Until(ctx, coalesce.After(housekeepingInterval)); round++ {
		if now := u.shared.TXLog.Moves(); now != moves {
			moves, movedAt = now, time.Now()
		}
		busy := time.Since(movedAt) < dbfile.ActivityWindow
		allLookActive := u.shared.ChangingEpoch()
		for i, d := range u.databases.All() {
			active := busy && !allLookActive && d.History.RecentlyActive()
			if active || (i+round)%idleStatsRounds == 0 {
				d.RefreshStats()
			}
		}
		// After a failed fsync, the transaction log is unusable until the node restarts. Restarting is
		// pointless while the disk is still failing, so keep running and reporting the problem. Exit only once
		// a probe shows that the disk works again.
		if err := u.shared.TXLog.Sync(ctx); errors.Is(err, txlog.ErrFailed) && u.disks.Probe() == nil {
			return fmt.Errorf("stopping: %w; restart the node once the disk is repaired", err)
		}
		if busy {
			u.archiveRenewals()
		}
		u.trimLog(ctx)
		retained.CloseDeleted()
	}
	return nil
}
