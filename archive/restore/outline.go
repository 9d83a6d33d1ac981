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

// outlineAbove is of how many objects on a folder is listed in parts: below that one or two
// requests get all of it.
const outlineAbove = 2000

// merged are the levels that segments are written to, the longest first.
var merged = []layout.Level{layout.Level1h, layout.Level5m, layout.Level30s, layout.LevelRaw}

// Outline is what is remembered of a plan to the newest state. The next one has to list only
// what that plan needs and what has come since: a database that is written to all day has
// hundreds of thousands of objects.
type Outline struct {
	folders []outlined // the newest first
}

// outlined is a folder of a chain.
type outlined struct {
	epoch walstream.Epoch
	count int                             // of objects, when all were listed
	from  map[layout.Level]walstream.TXID // the first of each level from which on it matters
	apart []layout.Segment                // that the plan needs before that
}

// outline returns what to remember of a plan; before is what was remembered.
func (p *Plan) outline(before *Outline) *Outline {
	o := &Outline{}
	for i, f := range p.chain {
		x := outlined{epoch: f.Manifest.Epoch, count: len(f.Objects), from: map[layout.Level]walstream.TXID{}}
		var was outlined
		if before != nil {
			was = before.folders[i]
			x.count = max(x.count, was.count)
		}
		covered := max(f.Manifest.Branch, p.Steps[0].Max)
		for _, level := range merged {
			from, end := f.follows(level, covered, max(was.from[level], f.Manifest.Branch+1)), covered
			for _, s := range p.Steps[1:] {
				switch {
				case s.Folder != f || s.Level != level:
				case s.Max <= covered: // between a snapshot and the first merge after it
					x.apart = append(x.apart, s.Segment)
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

// follows returns where the first object of a level begins, there or to come, that may lead on
// from a transaction: behind the last one that ends before it. from is where it is looked for.
func (f *Folder) follows(level layout.Level, txid, from walstream.TXID) walstream.TXID {
	for _, o := range f.Objects {
		if o.Level == level && o.Max <= txid {
			from = max(from, o.Max+1)
		}
	}
	return from
}

// PlanNewest returns how to restore the newest state, and what to remember of it for the next
// time; before is that of the time before, or nil to look at everything. Errors are those of
// [Source.Plan].
func (s *Source) PlanNewest(ctx context.Context, before *Outline) (*Plan, *Outline, error) {
	if before != nil {
		plan, err := s.leadOn(ctx, before)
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

// leadOn plans with what an outline says that matters. An error that wraps [ErrMissing] says
// that it is not enough.
func (s *Source) leadOn(ctx context.Context, before *Outline) (*Plan, error) {
	epochs, err := s.Epochs(ctx)
	if err != nil {
		return nil, err
	}
	if len(epochs) == 0 || slices.Max(epochs) != before.folders[0].epoch {
		return nil, ErrMissing
	}
	var chain Chain
	for _, x := range before.folders {
		f, err := s.part(ctx, x)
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

// part reads what matters of a folder; of a small one all.
func (s *Source) part(ctx context.Context, x outlined) (*Folder, error) {
	if x.count < outlineAbove {
		return s.Folder(ctx, x.epoch)
	}
	f := &Folder{Folder: layout.EpochFolder(s.database, x.epoch, s.store.Directory())}
	if err := s.manifest(ctx, f, x.epoch); err != nil {
		return nil, err
	}
	for _, segment := range x.apart {
		o, err := s.store.Stat(ctx, f.Key(segment))
		if errors.Is(err, store.ErrNotFound) {
			return nil, ErrMissing
		}
		if err != nil {
			return nil, fmt.Errorf("look for an object: %w", err)
		}
		f.Objects = append(f.Objects, Object{Segment: segment, Size: o.Size})
	}
	for _, level := range append([]layout.Level{layout.LevelSnapshot}, merged...) {
		prefix, after := f.Level(level), ""
		if from := x.from[level]; from > 0 {
			after = prefix + from.String() // before every object that begins there
		}
		if err := s.list(ctx, f, prefix, prefix[len(f.Prefix)+1:], after); err != nil {
			return nil, err
		}
	}
	return f, nil
}
