package restore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// outlineAbove is the number of objects from which an epoch's folder counts as large. When PlanNewest plans
// again, it lists only the objects of a large folder that it is likely to need. A smaller folder takes only one
// or two requests to list in full.
const outlineAbove = 2000

// segmentLevels returns the compaction levels to list in f, highest first. It always includes the levels of the
// default policy, 0 to 3. It includes a higher level if f has segments there, or if the second argument, saved
// from the previous restore plan, has that level.
func segmentLevels(f *Folder, was folderOutline) (levels []layout.Level) {
	for level := layout.LevelSnapshot - 1; level >= layout.LevelRaw; level-- {
		_, known := was.from[level]
		if known || level <= layout.Level1h || slices.ContainsFunc(f.Objects, func(o Object) bool { return o.Level == level }) {
			levels = append(levels, level)
		}
	}
	return levels
}

// Outline records where the objects of a restore plan are, so that the next [Source.PlanNewest] call has to
// list only those objects and newer ones. A full listing is slow, because a database that is written all
// day has hundreds of thousands of objects.
type Outline struct {
	folders []folderOutline // newest first
}

// folderOutline records which objects in one epoch's folder must be listed to compute the next restore plan, so
// that a full listing can be avoided.
type folderOutline struct {
	epoch walstream.Epoch
	// count estimates the number of objects in the epoch's folder. A partial listing can raise the estimate but
	// never lowers it.
	count int
	from  map[layout.Level]walstream.TXID // for each level, the TXID from which to list
	// extra holds segments that the previous restore plan used, but that may start before the TXID at which the
	// listing of their level begins. The listing would skip them, so they are looked up individually.
	extra []layout.Segment
}

// outline records where the objects of p are, so that the next plan can avoid a full listing of the archive.
// Its argument is the Outline that was used to compute p, or nil if p came from a full listing.
func (p *Plan) outline(before *Outline) *Outline {
	o := &Outline{}
	for i, f := range p.chain {
		x := folderOutline{epoch: f.Manifest.Epoch, count: len(f.Objects), from: map[layout.Level]walstream.TXID{}}
		var was folderOutline
		if before != nil {
			was = before.folders[i]
			x.count = max(x.count, was.count)
		}
		covered := max(f.Manifest.Branch, p.Steps[0].Max)
		for _, level := range segmentLevels(f, was) {
			from, end := f.nextStart(level, covered, max(was.from[level], f.Manifest.Branch+1)), covered
			for _, s := range p.Steps[1:] {
				switch {
				case s.Folder != f || s.Level != level:
				// This segment ends within the transactions that the snapshot or higher compaction levels
				// cover. A listing that starts early enough to include the segment would be slow, so look it up
				// individually.
				case s.Max <= covered:
					x.extra = append(x.extra, s.Segment)
				default:
					from, end = min(from, s.Min), max(end, s.Max)
				}
			}
			x.from[level], covered = from, end
		}
		o.folders = append(o.folders, x)
	}
	return o
}

// nextStart returns the TXID at which the next listing of a compaction level should start. That is just after
// the level's last object that ends at or before txid. The from argument is a lower bound for the result.
func (f *Folder) nextStart(level layout.Level, txid, from walstream.TXID) walstream.TXID {
	for _, o := range f.Objects {
		if o.Level == level && o.Max <= txid {
			from = max(from, o.Max+1)
		}
	}
	return from
}

// PlanNewest returns a plan to restore the newest state. It also returns an [Outline], which records where the
// plan's objects are. Pass that Outline to the next call so that it lists fewer objects, or pass nil to list
// all objects. Errors are those of [Source.Plan].
func (s *Source) PlanNewest(ctx context.Context, before *Outline) (*Plan, *Outline, error) {
	if before != nil {
		plan, err := s.planFromOutline(ctx, before)
		if err == nil {
			return plan, plan.outline(before), nil
		}
		if !errors.Is(err, ErrMissing) && !errors.Is(err, ErrTooEarly) {
			return nil, nil, err
		}
	}
	plan, err := s.Plan(ctx, Target{})
	if err != nil {
		return nil, nil, err
	}
	return plan, plan.outline(nil), nil
}

// planFromOutline plans a restore of the newest state, using the given summary of the previous plan to list
// fewer objects. The error wraps [ErrMissing] or [ErrTooEarly] if the listed objects are not sufficient.
func (s *Source) planFromOutline(ctx context.Context, before *Outline) (*Plan, error) {
	epochs, err := s.Epochs(ctx)
	if err != nil {
		return nil, err
	}
	if len(epochs) == 0 || slices.Max(epochs) != before.folders[0].epoch {
		return nil, ErrMissing
	}
	var chain Chain
	for _, x := range before.folders {
		f, err := s.readOutlined(ctx, x)
		if err != nil {
			return nil, err
		}
		chain = append(chain, f)
	}
	if !chain.suffices(math.MaxUint64) {
		return nil, ErrMissing
	}
	return MakePlan(s.database, chain, math.MaxUint64)
}

// readOutlined reads an epoch's manifest and lists part of its folder: the snapshots, the segments that the
// previous restore plan used, and newer segments. x records where those segments are. A small folder is listed
// in full.
func (s *Source) readOutlined(ctx context.Context, x folderOutline) (*Folder, error) {
	if x.count < outlineAbove {
		return s.Folder(ctx, x.epoch)
	}
	f := &Folder{Folder: layout.EpochFolder(s.database, x.epoch, s.store.Directory())}
	if err := s.manifest(ctx, f, x.epoch); err != nil {
		return nil, err
	}
	for _, segment := range x.extra {
		o, err := s.store.Stat(ctx, f.Key(segment))
		if errors.Is(err, store.ErrNotFound) {
			return nil, ErrMissing
		}
		if err != nil {
			return nil, fmt.Errorf("find an object: %w", err)
		}
		f.Objects = append(f.Objects, Object{Segment: segment, Size: o.Size})
	}
	for _, level := range append([]layout.Level{layout.LevelSnapshot}, segmentLevels(f, x)...) {
		prefix, after := f.Level(level), ""
		if from := x.from[level]; from > 0 {
			// A segment's name starts with its first TXID, so this selects the segments that start at the given
			// TXID or later.
			after = prefix + from.String()
		}
		if err := s.list(ctx, f, prefix, prefix[len(f.Prefix)+1:], after); err != nil {
			return nil, err
		}
	}
	return f, nil
}
