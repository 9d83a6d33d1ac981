package archiver

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// ReviewAbandoned queries [Config.Unaccepted] again for a database, so that accepted epochs can expire, and records the
// result in the archive. It only logs a failure, because the next search for expired objects retries.
func (a *Archiver) ReviewAbandoned(ctx context.Context, name string) {
	a.mu.Lock()
	d := a.databases[name]
	a.mu.Unlock()
	if d == nil || len(a.abandonedEpochs(d)) == 0 {
		return
	}
	a.reviewAbandoned(d)
	if err := a.recordAbandoned(ctx, d); err != nil {
		a.cfg.Logger.Warn("cannot record the acceptance in the archive; retrying", "database", name, "error", err)
	}
}

// reviewAbandoned updates the planner's list of abandoned epochs that must not expire.
func (a *Archiver) reviewAbandoned(d *Database) {
	d.reviewing.Lock()
	defer d.reviewing.Unlock()
	a.reviewAbandonedLocked(d, nil)
}

// reviewAbandonedLocked also adds the epochs that the archive holds. The caller holds d.reviewing.
func (a *Archiver) reviewAbandonedLocked(d *Database, held []walstream.Epoch) {
	if a.cfg.Unaccepted == nil {
		return
	}
	recorded := a.abandonedEpochs(d)
	known := union(recorded, held)
	unaccepted := a.cfg.Unaccepted(d.name, known)
	if n := len(unaccepted); n > 0 {
		// A node ignores an epoch below the last one that it has reported, so its absence proves no acceptance.
		earlier, _ := slices.BinarySearch(known, unaccepted[n-1])
		unaccepted = union(known[:earlier], unaccepted)
	}
	if slices.Equal(unaccepted, recorded) {
		return
	}
	a.update(d, func(p *planner, now time.Time) {
		p.abandoned = unaccepted
		if len(recorded) > 0 { // no search may be scheduled for the objects that were exempt
			p.sweepBy(now)
		}
		a.scheduleLocked(d, now)
	})
}

// abandonedEpochs returns the result of the last review. The caller must not modify it.
func (a *Archiver) abandonedEpochs(d *Database) []walstream.Epoch {
	a.mu.Lock()
	defer a.mu.Unlock()
	return d.plan.abandoned
}

// neededToRestore returns the folders that a restore of the last commit of each given epoch reads: that epoch's folder,
// and its ancestors back to a snapshot. If a destination lacks the epoch, its last earlier folder takes that place.
func neededToRestore(epochs []walstream.Epoch, folders []*epochFolder) map[walstream.Epoch]bool {
	needed := map[walstream.Epoch]bool{}
	for _, want := range epochs {
		limit := ^walstream.TXID(0)
		for _, f := range slices.Backward(folders) {
			if f.Epoch.Epoch > want {
				continue
			}
			needed[f.Epoch.Epoch] = true
			if slices.ContainsFunc(f.levels[layout.LevelSnapshot], func(o layout.Listed) bool { return o.Max <= limit }) {
				break
			}
			if !f.unreadable { // otherwise any earlier folder may be the parent
				want, limit = f.Parent, min(limit, f.Branch)
			}
		}
	}
	return needed
}

// union returns the epochs of both lists in ascending order.
func union(a, b []walstream.Epoch) []walstream.Epoch {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
