package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/internal/ltxbuild"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// withRepair runs the given function. If the function fails on a missing or damaged object, withRepair
// rebuilds that object from the log and runs the function again. If the log cannot repair the object,
// withRepair returns the function's error, which wraps a [restore.Hole]. The caller must then arrange for a
// snapshot.
func (a *Archiver) withRepair(ctx context.Context, s store.Store, d *Database, do func() error) error {
	for repaired := map[layout.Segment]bool{}; ; {
		err := do()
		var hole *restore.Hole
		if !errors.As(err, &hole) || repaired[hole.Segment] {
			return err
		}
		repaired[hole.Segment] = true
		a.update(d, func(p *planner, now time.Time) {
			a.evidence.checkFailed = true
			p.proveBy(now.Add(proveAfter)) // other objects may be lost too
		})
		repairErr := a.repair(ctx, s, d, hole)
		if errors.Is(repairErr, ltxbuild.ErrGap) {
			return err
		}
		if repairErr != nil {
			return fmt.Errorf("repair the archive: %w", repairErr)
		}
		a.cfg.Observe(Event{Database: d.name, Kind: KindError, Time: time.Now()})
		a.cfg.Logger.Warn("rewrote missing or damaged archive objects", "database", d.name, "lost", err)
	}
}

// repairLevelGaps rebuilds segments that are missing from the middle of a compaction level, if the log
// still has their transactions. It does so even if a merged segment covers those transactions, because the
// smaller segments provide more restore points.
func (a *Archiver) repairLevelGaps(ctx context.Context, s store.Store, d *Database, plan *restore.Plan) error {
	for _, hole := range plan.Holes() {
		if err := a.repair(ctx, s, d, hole); err != nil && !errors.Is(err, ltxbuild.ErrGap) {
			return fmt.Errorf("repair the archive: %w", err)
		}
	}
	return nil
}

// repair uploads a missing or damaged archive object again. It rebuilds a segment from the transaction log, and
// the current epoch's manifest from memory.
//
// The error wraps [ltxbuild.ErrGap] if the object cannot be repaired. Examples are a snapshot, and a damaged
// segment that an earlier primary uploaded.
func (a *Archiver) repair(ctx context.Context, s store.Store, d *Database, hole *restore.Hole) (err error) {
	folder := hole.Folder.Folder
	own := folder == a.termFolder(d, s)
	if hole.IsManifest() && own && d.folder.invalidateManifest() {
		return a.ensureManifest(ctx, s, d, 0)
	}
	a.mu.Lock()
	end, segment := d.plan.report(), hole.Segment
	if hole.Gone() {
		segment = d.plan.firstMissing(segment)
	}
	a.mu.Unlock()
	if segment.Min <= 1 || !own && !hole.Gone() || segment.Max > end.TXID || !a.logConfirms(d, end.TXID, end.Checksum) {
		return ltxbuild.ErrGap
	}
	if e, ok := store.FindCapability[store.Recipients](s); ok {
		if current, err := e.Current(ctx, folder.Manifest()); err != nil {
			return err
		} else if !current {
			return ltxbuild.ErrGap
		}
	}
	f, c, err := ltxbuild.Segment(ctx, a.cfg.Dir, a.cfg.Log, d.name, segment)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if !hole.Gone() {
		if err := s.Delete(ctx, folder.Key(segment)); errors.Is(err, store.ErrDenied) {
			return errors.Join(err, ltxbuild.ErrGap)
		} else if err != nil {
			return err
		}
	}
	if _, err = a.putFile(ctx, s, d, folder, segment.Level, spooled(f), c); errors.Is(err, ErrForeign) {
		err = errors.Join(err, ltxbuild.ErrGap)
	}
	return err
}

// firstMissing returns the first segment to rebuild for a gap in the archive. A gap can span several lost
// segments. The compaction queue, s.pending, may still record where each of them started and ended. Without
// such a record, the whole gap is treated as one segment.
func (s *planner) firstMissing(missing layout.Segment) layout.Segment {
	if int(missing.Level) >= len(s.pending) {
		return missing
	}
	for _, o := range s.pending[missing.Level] {
		if o.Min == missing.Min && o.Max <= missing.Max {
			return o.Segment
		}
		if o.Min > missing.Min && o.Min <= missing.Max {
			missing.Max = o.Min - 1
		}
	}
	return missing
}

// dropLost removes an unrecoverable segment from the compaction queue, so that the segments before it and
// those after it can still be merged.
func (s *planner) dropLost(segment layout.Segment) {
	s.dropWhere(int(segment.Level), func(o object) bool { return o.Segment == segment })
}

// dropWhere removes the matching segments from the compaction queue of level l.
func (s *planner) dropWhere(l int, matches func(object) bool) {
	s.pending[l] = slices.DeleteFunc(slices.Clone(s.pending[l]), matches)
	if len(s.pending[l]) == 0 {
		s.due[l] = time.Time{}
	}
}
