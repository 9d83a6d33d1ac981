package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// outlineAbove is the object count at which an archive folder is considered large. When a restore is planned
// again, the listing of a large folder skips segments older than those in the previous plan. A smaller folder
// is listed in full, which takes only one or two requests.
const outlineAbove = 2000

// segmentLevels returns the compaction levels at which archive folder f may have segments, highest first. The
// default levels, 0 to 3, are always included. A higher level is included if it occurs in f.Objects or in the
// given summary of an earlier listing of f.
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

// folderOutline remembers where the objects needed for a restore begin in one epoch's folder. The next listing
// of the folder can then skip the older objects.
type folderOutline struct {
	epoch walstream.Epoch
	// The count field estimates how many objects the archive folder holds. Later listings may skip old objects
	// and so count too few. They can therefore raise the estimate but never lower it.
	count int
	// For each compaction level, the TXID at which the next listing of segments starts. Skipping older segments
	// saves requests.
	from map[layout.Level]walstream.TXID
	// To save requests, the archive folder is listed only from a recent TXID onward. The extra field holds the
	// older segments that a restore still needs. Each of these is looked up by name instead.
	extra []layout.Segment
}

// The outline method summarizes which archive objects this plan uses. With that summary, the next plan can
// avoid listing older objects. The argument is the previous summary, or nil if this plan came from a full
// listing.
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
				// Future listings of this folder skip the range of TXIDs that holds this segment, but the
				// restore still needs the segment. Remember it, so that it can be looked up by name.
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

// nextStart returns the TXID at which the next listing of folder f should start, for one compaction level. That
// listing skips the segments that end at or before txid. The last argument is a lower bound for the result.
func (f *Folder) nextStart(level layout.Level, txid, from walstream.TXID) walstream.TXID {
	for _, o := range f.Objects {
		if o.Level == level && o.Max <= txid {
			from = max(from, o.Max+1)
		}
	}
	return from
}

// PlanNewest returns a plan to restore the newest state. Errors are those of [Source.Plan].
//
// Planning requires a listing of the archive, which is slow if the archive is large. PlanNewest therefore also
// returns an [Outline], which records where the needed objects begin. Pass it to the next call to start the
// listing there. Pass nil for a full listing.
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

// planFromOutline plans a restore of the newest state without listing the whole archive. The [Outline]
// summarizes an earlier plan, and gives the TXIDs at which to start listing. If the error wraps [ErrMissing] or
// [ErrTooEarly], the caller needs a full listing.
func (s *Source) planFromOutline(ctx context.Context, before *Outline) (*Plan, error) {
	s, epochs, err := s.resolve(ctx)
	if err != nil {
		return nil, err
	}
	if len(epochs) == 0 || slices.Max(epochs) != before.folders[0].epoch {
		return nil, ErrMissing
	}
	chain, errs := make(Chain, len(before.folders)), make([]error, len(before.folders))
	var group errgroup.Group
	group.SetLimit(maxReadAhead)
	for i, x := range before.folders {
		group.Go(func() error {
			chain[i], errs[i] = s.readOutlined(ctx, x)
			return errs[i]
		})
	}
	if group.Wait() != nil {
		return nil, cmp.Or(errs...) // the newest folder's error, because a restore may no longer need the older ones
	}
	if !chain.suffices(math.MaxUint64) {
		return nil, ErrMissing
	}
	return MakePlan(s.database, chain, math.MaxUint64)
}

// readOutlined reads one epoch's archive folder. The parameter x records which segments an earlier restore plan
// needed. In a large folder, the method saves requests by not listing older segments, which that plan did not
// need.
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
