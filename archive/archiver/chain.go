package archiver

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// chainCheck is the result of [Archiver.checkChain].
type chainCheck struct {
	checked
	plan   *restore.Plan
	lagged bool // a listing lacked an object that the store serves by name
}

// checkChain plans a restore of the newest state, and inspects the objects that the earlier check has not passed.
//
// Some stores list an object only seconds after its upload. Before a segment counts as missing, checkChain therefore
// requests it by name.
func (a *Archiver) checkChain(ctx context.Context, s store.Store, d *Database, earlier checked) (c chainCheck, err error) {
	completed := d.withRecentUploads(s)
	for again := true; again; again = a.expectEarlierUpload(s, d, c.plan, err) {
		c.plan, c.outline, c.sizes, err = restore.NewSource(completed, d.name).Prove(ctx, earlier.outline, earlier.sizes)
	}
	c.lagged = completed.lagged.Load()
	return c, err
}

// expectEarlierUpload reports whether the result of a check lacks a segment that the previous primary may have uploaded
// just before this term. It then adds the segment's name to the recent uploads. That name is a guess, which is right if
// the transactions form one segment.
func (a *Archiver) expectEarlierUpload(s store.Store, d *Database, plan *restore.Plan, err error) bool {
	a.mu.Lock()
	recorded, began := d.plan.recorded, d.plan.began
	a.mu.Unlock()
	if hole, ok := errors.AsType[*restore.Hole](err); ok {
		lostSegment := hole.Gone() && !hole.IsManifest()
		return lostSegment && hole.Folder.Manifest.Epoch < a.cfg.Epoch && d.recent.add(hole.Key(), began)
	}
	if err != nil || plan.TXID >= recorded.txid {
		return false
	}
	last := layout.Segment{Level: layout.LevelRaw, Min: plan.TXID + 1, Max: recorded.txid}
	return d.recent.add(layout.EpochFolder(d.name, recorded.epoch, s.Directory()).Key(last), began)
}

// causedByLateListing reports whether a restore has failed only because the store does not list a recent upload yet.
func (a *Archiver) causedByLateListing(ctx context.Context, d *Database, restoreErr error) bool {
	absent := errors.Is(restoreErr, restore.ErrMissing) || errors.Is(restoreErr, restore.ErrNoDatabase)
	if !absent || len(d.recent.keys()) == 0 {
		return false
	}
	s, err := a.cfg.Node.Store(ctx)
	if err != nil {
		return false
	}
	result, err := a.checkChain(ctx, s, d, checked{})
	return err == nil && result.lagged
}
