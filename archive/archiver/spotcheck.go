package archiver

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// proveRest is how long after a successful restorability check ordinary segments cause only spot checks. The full
// check needs two to six listings, and stores bill a listing like an upload.
const proveRest = 5 * time.Minute

// scheduleCheck schedules the checks that follow an upload.
func (s *planner) scheduleCheck(now time.Time) {
	soon := now.Add(proveAfter)
	if s.expedited > s.proven.TXID || !soon.Before(s.restUntil) {
		s.proveBy(soon)
		return
	}
	s.proveBy(s.restUntil)
	if s.spotCheckAt.IsZero() {
		s.spotCheckAt = soon
	}
}

// expedite exempts the transactions up to txid from the delays that save requests and fsyncs.
func (s *planner) expedite(txid walstream.TXID, now time.Time) {
	s.expedited = max(s.expedited, txid)
	if s.archived.TXID > s.proven.TXID {
		s.scheduleCheck(now)
	}
}

// anchors are the attributes of the objects on which all new segments depend: the snapshot, its manifest, and the
// manifest of the current epoch. An emptied bucket or a lifecycle rule removes these too, or first.
type anchors []store.Object

// statAnchors returns the anchors of a plan that has just passed a check, or nil if a request fails.
func statAnchors(ctx context.Context, s store.Store, plan *restore.Plan) anchors {
	first, last := plan.Steps[0], plan.Steps[len(plan.Steps)-1]
	var all anchors
	for _, key := range slices.Compact([]string{first.Key(), first.Folder.Folder.Manifest(), last.Folder.Folder.Manifest()}) {
		o, err := s.Stat(ctx, key)
		if err != nil {
			return nil
		}
		all = append(all, store.Object{Key: key, Size: o.Size, Version: o.Version})
	}
	return all
}

// unchanged reports whether the anchors are known, and the store confirms that it still has them.
func (all anchors) unchanged(ctx context.Context, s store.Store) bool {
	for _, was := range all {
		o, err := s.Stat(ctx, was.Key)
		if err != nil || o.Size != was.Size || o.Version != was.Version {
			return false
		}
	}
	return len(all) > 0
}

// spotCheck makes the restorability check due immediately unless the anchors of d are unchanged. It proves nothing
// itself, and leaves it to that check to report errors.
func (a *Archiver) spotCheck(ctx context.Context, d *Database) {
	a.update(d, func(p *planner, _ time.Time) { p.spotCheckAt = time.Time{} })
	if s, err := a.cfg.Node.Store(ctx); err != nil || !d.anchors.unchanged(ctx, s) {
		a.update(d, (*planner).proveBy)
	}
}
