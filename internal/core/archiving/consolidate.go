package archiving

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// A restore reads every epoch since the last snapshot, and a host without a persistent disk adds an epoch at each start.
// A bootstrap therefore asks for a snapshot once it has read minEpochs, and one epoch for each bytesPerEpoch of the last
// snapshot. That size is thus also the average upload that a start can cause.
const (
	minEpochs     = 8
	bytesPerEpoch = 4 << 20
)

// openPoll is how often Consolidate checks whether the primary has opened its databases.
const openPoll = 20 * time.Millisecond

// needsSnapshot reports whether a plan reads so many epochs that a new snapshot is worth its upload.
func needsSnapshot(p *restore.Plan) bool {
	folders := map[*restore.Folder]bool{}
	for _, step := range p.Steps {
		folders[step.Folder] = true
	}
	return int64(len(folders)) >= max(minEpochs, p.Steps[0].Size/bytesPerEpoch)
}

// consolidation lists the databases for which a bootstrap has asked for a snapshot.
type consolidation struct {
	names []string
	done  chan struct{} // closed when Consolidate has returned
}

// planConsolidation returns the consolidation that the restored databases need, or nil.
func (r *bootstrapRestore) planConsolidation() *consolidation {
	c := &consolidation{done: make(chan struct{})}
	for _, b := range r.planned {
		if needsSnapshot(b.point.Plan) {
			c.names = append(c.names, b.d.Name)
		}
	}
	if len(c.names) == 0 {
		return nil
	}
	return c
}

// Consolidate archives the snapshots that shorten the next bootstrap. It acts only in the first term after a bootstrap.
func (a *Archives) Consolidate(ctx context.Context) error {
	c := a.consolidation.Load()
	if c == nil {
		return nil
	}
	defer close(c.done)
	defer a.consolidation.Store(nil)
	for !a.Role.Opened() && backoff.Sleep(ctx, openPoll) {
	}
	for _, name := range c.names {
		if _, err := a.Snapshot(ctx, name); err != nil && ctx.Err() == nil {
			a.Logger.Warn("cannot archive a snapshot to shorten the next restore", "database", name, "error", err)
		}
	}
	return nil
}

// awaitConsolidation waits for Consolidate, but no longer than limit. Otherwise a host that only runs for seconds would
// never finish a snapshot.
func (a *Archives) awaitConsolidation(ctx context.Context, r *role.Session, limit time.Duration) {
	c := a.consolidation.Load()
	if c == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if a.Flush(ctx, r) == nil { // commits come first, because the host may be killed during the wait
		select {
		case <-c.done:
		case <-ctx.Done():
		}
	}
}
