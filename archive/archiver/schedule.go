package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// If the policy has no snapshot interval, a changed database gets a snapshot after minSnapshotWait if that is
// worthwhile, and otherwise after half the retention, but at most after maxSnapshotWait. The upper limits let deleted
// rows expire, and keep a store's lifecycle rule safe.
const (
	minSnapshotWait = 24 * time.Hour
	maxSnapshotWait = 30 * 24 * time.Hour
)

// unweighedWait is how long a new primary postpones the upper limits if no restorability check has passed yet. The limits
// depend on the retention, and a term starts with the default until the recorded retention has been read.
const unweighedWait = time.Minute

// weights express the costs of a long chain in bytes of a snapshot.
type weights struct {
	object int64 // an object costs a request in each restore
	epoch  int64 // an epoch costs listings in each restorability check, which can run hundreds of times a day
}

var defaultWeights = weights{object: 1 << 20, epoch: 128 << 20}

// outweighs reports whether the segments of a restore plan weigh at least half as much as its snapshot.
func (w weights) outweighs(steps []restore.Step) bool {
	var sum int64
	for i, step := range steps[1:] {
		sum += step.Size + w.object
		if step.Folder != steps[i].Folder {
			sum += w.epoch
		}
	}
	return sum >= steps[0].Size/2
}

// snapshotInterval returns the shortest time between two scheduled snapshots.
func (s *planner) snapshotInterval() time.Duration { return cmp.Or(s.policy.Snapshot, minSnapshotWait) }

// periodicAt returns when the schedule calls for the next snapshot, or zero if the age of the last one is unknown.
func (s *planner) periodicAt() time.Time {
	// Only a new snapshot ends the dependence on objects that a lifecycle rule has moved.
	cold := s.tests.cold || errors.Is(s.failures[jobProve].err, store.ErrOffline)
	switch {
	case s.snapshot.IsZero():
		return time.Time{}
	case !s.changed:
		return s.renewAt()
	case s.policy.Snapshot != 0, s.worthwhile, cold:
		return s.snapshot.Add(s.snapshotInterval())
	}
	at := s.snapshot.Add(max(minSnapshotWait, min(s.policy.Retention/2, maxSnapshotWait)))
	if !s.weighed {
		return later(at, s.began.Add(unweighedWait))
	}
	return at
}

// learnSnapshot tells the planner whether the database has changed since the plan's snapshot, whether a new one is
// worthwhile, and how old the snapshot is if no report says so. The schedule of snapshots thus survives restarts, even
// without a data directory.
func (a *Archiver) learnSnapshot(ctx context.Context, s store.Store, d *Database, plan *restore.Plan) error {
	worthwhile, err := a.snapshotIsWorthwhile(ctx, s, d, plan)
	if err != nil {
		return err
	}
	base, known := plan.Steps[0], false
	a.update(d, func(p *planner, _ time.Time) {
		p.changed = p.changed || plan.TXID > max(base.Max, p.snapshotPos.TXID)
		p.worthwhile, p.weighed = worthwhile, true
		known = !p.snapshot.IsZero()
	})
	if known {
		return nil
	}
	o, err := s.Stat(ctx, base.Key())
	if err != nil {
		return err
	}
	// In a directory, the modification time is that of the last commit, which can be much earlier than the upload.
	if s.Directory() {
		o.Modified = later(o.Modified, base.Folder.Manifest.Created)
	}
	a.update(d, func(p *planner, now time.Time) { p.snapshot = later(p.snapshot, clampToNow(o.Modified, now)) })
	return nil
}

// snapshotSize is the uncompressed size of the database in one snapshot.
type snapshotSize struct {
	key   string
	bytes int64
}

// snapshotIsWorthwhile reports whether a new snapshot would save enough to justify its upload. It would if the plan's
// segments outweigh its snapshot, or if the database has shrunk to half its size since then.
func (a *Archiver) snapshotIsWorthwhile(ctx context.Context, s store.Store, d *Database, plan *restore.Plan) (bool, error) {
	if len(plan.Steps) == 1 {
		return false, nil
	}
	if a.weights.outweighs(plan.Steps) {
		return true, nil
	}
	if base := plan.Steps[0]; d.snapshotSize.key != base.Key() {
		h, _, err := describe(ctx, s, base, walstream.Position{TXID: base.Max})
		if err != nil {
			return false, fmt.Errorf("read the header of %s: %w", base.Key(), err)
		}
		d.snapshotSize = snapshotSize{base.Key(), int64(h.Commit) * int64(h.PageSize)}
	}
	last, _ := a.cfg.Log.LastHeader(d.name)
	size := int64(last.PageCount) * int64(last.PageSize)
	return size > 0 && size <= d.snapshotSize.bytes/2, nil
}
