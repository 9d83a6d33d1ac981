package archiver

import (
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// ReviewAbandoned queries [Config.Unaccepted] again for a database, so that accepted epochs can expire.
func (a *Archiver) ReviewAbandoned(name string) {
	a.mu.Lock()
	d := a.databases[name]
	a.mu.Unlock()
	if d != nil {
		a.reviewAbandoned(d)
	}
}

// reviewAbandoned updates the planner's list of abandoned epochs that must not expire.
func (a *Archiver) reviewAbandoned(d *Database) {
	if a.cfg.Unaccepted == nil {
		return
	}
	d.reviewing.Lock()
	defer d.reviewing.Unlock()
	recorded := a.abandonedEpochs(d)
	unaccepted := a.cfg.Unaccepted(d.name, recorded)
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
