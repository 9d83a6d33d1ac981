package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Range is a span of transactions without gaps in the archive. The database can be restored to any
// transaction in it at which a segment or snapshot ends.
type Range struct {
	First, Last walstream.TXID
}

// survey is the listing of all of a database's folders in the archive, one per epoch.
type survey struct {
	chain Chain
	// The archive has one folder per epoch. This field holds the readable folders that are not known to be part
	// of the newest epoch's history. An example is the folder of an epoch that was abandoned in a failover.
	others []*Folder
	// A survey reads the newest epoch's folder, then the folder of the epoch that it continues, and so on. This
	// field is the error, if any, that interrupted the sequence. An entirely deleted folder is not an error if
	// the newest state can be restored without it.
	lost error
	// errs holds the errors from reading epochs that the newest epoch does not build on.
	errs []error
}

// The survey method lists the objects of every archived epoch. If an older epoch has a missing or damaged
// manifest, the problem is recorded in the result instead of failing the call. An epoch that was deleted
// entirely and is no longer needed does not count as a problem.
func (s *Source) survey(ctx context.Context) (*survey, error) {
	chain, err := s.chain(ctx, 0)
	if err != nil {
		return nil, err
	}
	all := &survey{chain: chain}
	if s.database == "" {
		return all, nil
	}
	epochs, err := s.Epochs(ctx)
	if err != nil {
		return nil, err
	}
	s = s.scoped(chain[0].scope)
	if err := s.followParents(ctx, all); err != nil {
		return nil, err
	}
	for _, epoch := range slices.Backward(epochs) {
		if all.has(epoch) || !s.scope.Spans(epoch) {
			continue
		}
		f, err := s.folderUnlessEmpty(ctx, epoch)
		switch {
		case err == nil && f == nil:
		case err == nil:
			all.others = append(all.others, f)
		case errors.Is(err, ErrMissing), errors.Is(err, ErrDamaged), errors.Is(err, store.ErrSealed):
			all.errs = append(all.errs, err)
		default:
			return nil, err
		}
	}
	return all, nil
}

// followParents walks the current timeline backward, from each epoch to its parent, and adds each parent's
// folder to the survey. It stops at the first epoch of the timeline, or at a manifest that is missing, damaged
// or cannot be decrypted.
func (s *Source) followParents(ctx context.Context, all *survey) error {
	for {
		if linked, err := s.bridge(ctx, all.chain); !linked {
			return err
		}
		longer, err := s.extend(ctx, all.chain)
		if err == nil {
			all.chain = longer
			continue
		}
		if !errors.Is(err, ErrMissing) && !errors.Is(err, ErrDamaged) && !errors.Is(err, store.ErrSealed) {
			return err
		}
		retired, listErr := s.isEmpty(ctx, all.chain.last().Manifest.Parent)
		if listErr != nil {
			return listErr
		}
		if !retired || !all.chain.suffices(math.MaxUint64) {
			all.lost = err
		}
		return nil
	}
}

// A survey first reads the newest epoch's archive folder, then the folder of the epoch that it continues, and
// so on. This method reports whether that pass has read, or failed to read, the given epoch's folder.
func (v *survey) has(epoch walstream.Epoch) bool {
	last := v.chain.last().Manifest
	return v.lost != nil && last.Parent == epoch ||
		slices.ContainsFunc(v.chain, func(f *Folder) bool { return f.Manifest.Epoch == epoch })
}

// ranges returns the restorable ranges in ascending order.
func (c Chain) ranges() []Range {
	var bases []walstream.TXID
	steps := c.stepsUntil(math.MaxUint64)
	for _, s := range steps {
		if s.Min == 1 {
			bases = append(bases, s.Max)
		}
	}
	slices.Sort(bases)
	slices.SortFunc(steps, func(a, b Step) int { return cmp.Compare(a.Min, b.Min) })
	var ranges []Range
	for _, base := range bases {
		if n := len(ranges); n > 0 && base <= ranges[n-1].Last {
			continue
		}
		r := Range{base, base}
		for _, s := range steps {
			if s.Min > 1 && s.Min <= r.Last+1 {
				r.Last = max(r.Last, s.Max)
			}
		}
		if n := len(ranges); n > 0 && base == ranges[n-1].Last+1 {
			ranges[n-1].Last = r.Last
			continue
		}
		ranges = append(ranges, r)
	}
	return ranges
}

// gaps returns an error if the newest archived transaction cannot be restored, because there is no snapshot
// or transactions are missing after the last snapshot.
func (c Chain) gaps() []error {
	newest := c.newest(math.MaxUint64)
	ranges := c.ranges()
	if len(ranges) == 0 {
		return []error{c.tooEarly(newest)}
	}
	if ranges[len(ranges)-1].Last < newest {
		_, err := MakePlan("", c, newest)
		return []error{err}
	}
	return nil
}

// The Holes method returns the gaps between segments of the same compaction level. A gap counts even if larger
// segments cover it, because restore points are still lost. The plan must come from a full listing of the
// archive.
//
// A gap that ends at a snapshot does not count. A primary leaves such a gap on purpose when it uploads a
// snapshot in place of commits that it cannot upload.
func (p *Plan) Holes() (all []*Hole) {
	for i, f := range p.chain {
		limit := p.chain.limit(i)
		all = append(all, slices.DeleteFunc(f.holes(), func(h *Hole) bool { return h.Max > limit })...)
	}
	return all
}

// The holes method finds lost segments by looking for missing TXIDs between consecutive segments of each
// compaction level. Expiry leaves no such gaps, because it deletes the oldest segments first.
//
// A gap that ends at a snapshot is legitimate. If commits leave the primary's log before they are archived, the
// primary uploads a snapshot in their place.
func (f *Folder) holes() (all []*Hole) {
	bridged := map[walstream.TXID]bool{}
	for _, o := range f.Objects {
		if o.Min == 1 {
			bridged[o.Max] = true
		}
	}
	for i := 1; i < len(f.Objects); i++ {
		a, b := f.Objects[i-1], f.Objects[i]
		if a.Level == b.Level && b.Min > a.Max+1 && !bridged[b.Min-1] {
			s := layout.Segment{Level: a.Level, Min: a.Max + 1, Max: b.Min - 1}
			all = append(all, &Hole{Step{f, Object{Segment: s}},
				fmt.Errorf("%w: %s%s-….ltx: transactions %d to %d, between two objects of this level", ErrMissing, f.Level(s.Level),
					s.Min, s.Min, s.Max)})
		}
	}
	return all
}
