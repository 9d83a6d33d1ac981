package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"golang.org/x/sync/errgroup"
)

// finalCheckTimeout limits how long a stop searches for damage. A repair may take longer.
const finalCheckTimeout = 2 * time.Second

// hasTimeForCheck reports whether a stop can afford a check and another flush, given the duration of its first flush.
func hasTimeForCheck(flush, left time.Duration) bool {
	return flush < finalFlushTimeout && left/2 > finalFlushTimeout
}

// CheckBeforeStop checks the archives that are known to be damaged or await a restorability check, because the log that
// can repair them may disappear with this node. It uses at most half of the time until the deadline of ctx. An
// unfinished check is no error, but damage that leaves a database without a restorable destination is.
func (a *Archives) CheckBeforeStop(ctx context.Context, r *role.Session) error {
	deadline, _ := ctx.Deadline()
	ctx, cancel := r.Within(ctx)
	defer cancel()
	repairCtx, cancelRepairs := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancelRepairs()
	checkCtx, cancelChecks := context.WithTimeout(repairCtx, finalCheckTimeout)
	defer cancelChecks()
	var group errgroup.Group
	group.SetLimit(finalFlushConcurrency)
	for _, d := range a.Databases.All() {
		if checkCtx.Err() == nil {
			group.Go(func() error { return a.checkDestinations(checkCtx, repairCtx, r, d) })
		}
	}
	return group.Wait()
}

// checkDestinations is [Archives.CheckBeforeStop] for one database.
func (a *Archives) checkDestinations(checkCtx, repairCtx context.Context, r *role.Session, d *database.Database) error {
	statuses := r.Archiver.Status(d.Name)
	damage := make([]error, len(statuses))
	var checks sync.WaitGroup
	for i, s := range statuses {
		if awaitsCheck := s.Found && s.TXID > s.Proven; !awaitsCheck && !archiver.Unusable(s.Err) {
			continue
		}
		checks.Go(func() {
			err := r.Archiver.At(i).Verify(checkCtx, d.Name)
			if !archiver.Unusable(err) {
				return
			}
			defer d.Pacing.Waiting()() // the repair may need a snapshot
			if r.Archiver.At(i).Verify(repairCtx, d.Name) != nil {
				damage[i] = err
				a.Logger.Warn("stopping before a damaged archive is repaired", "database", d.Name,
					"archive", a.destinations[i].url, "error", err)
			}
		})
	}
	checks.Wait()
	if slices.Contains(damage, nil) {
		return nil
	}
	return fmt.Errorf("check the archive before stopping: %w; keep this node's files, and start it again to repair the archive",
		errors.Join(damage...))
}
