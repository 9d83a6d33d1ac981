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

// outlineAbove is the number of objects in a folder at which PlanNewest stops listing all of them, and lists
// only those that it is likely to need. A smaller folder takes only one or two requests to list in full.
const outlineAbove = 2000

// segmentLevels returns the compaction levels to list in f, highest first. It always includes the levels of
// the default policy. It includes a higher level if f has segments there, or if the folder's previous
// outline, the argument was, has that level.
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

// folderOutline records which objects of one epoch's folder the next PlanNewest call must list.
type folderOutline struct {
	epoch walstream.Epoch
	// The largest number of objects seen in the folder by the last full listing or any listing since.
	count int
	from  map[layout.Level]walstream.TXID // for each level, the TXID from which to list
	// extra holds segments of the last plan that a listing may miss, because they may start before the TXID in
	// the from field. They are looked up individually.
	extra []layout.Segment
}

// outline summarizes p for the next call of PlanNewest. The argument before is the outline from which p was
// planned, or nil.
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
				// This segment ends within the range that the snapshot or higher levels already cover. Listing
				// its level from that early would be slow, so look it up individually.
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

// nextStart returns the TXID from which to list a level in order to find the objects that end after txid. It
// skips the objects that end at or before txid. The result is never less than from.
func (f *Folder) nextStart(level layout.Level, txid, from walstream.TXID) walstream.TXID {
	for _, o := range f.Objects {
		if o.Level == level && o.Max <= txid {
			from = max(from, o.Max+1)
		}
	}
	return from
}

// PlanNewest returns a plan for the newest state and an outline to pass to the next call. The argument
// before is the previous call's outline, or nil to list all objects. Errors are those of [Source.Plan].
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

// planFromOutline plans from only the objects that the outline selects. The error wraps [ErrMissing] if
// those are not sufficient.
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

// readOutlined lists the objects of a folder that the last plan used or that are newer, as recorded in x.
// It lists all objects if the folder is small.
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
			// Keys start with their first TXID, so this lists the segments that start at this TXID or later.
			after = prefix + from.String()
		}
		if err := s.list(ctx, f, prefix, prefix[len(f.Prefix)+1:], after); err != nil {
			return nil, err
		}
	}
	return f, nil
}
