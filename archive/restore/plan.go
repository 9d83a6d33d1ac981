package restore

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// Plan lists the objects to read in order to restore a database to a transaction.
type Plan struct {
	Database string
	TXID     walstream.TXID // The transaction to which the plan restores.
	// Newest is true if the plan restores to the last archived transaction of the selected timeline.
	Newest bool
	// Steps holds the objects to apply, in order: a full copy of the database, then segments. A plan that
	// updates an existing replica incrementally has only segments.
	Steps []Step
	// For a plan that updates an existing replica, the TXID that the replica is at; 0 for a full restore.
	After walstream.TXID
	// Inexact is set if the target is a time and the plan may lack commits made before that time.
	Inexact *Inexact
	// Abandoned is true if the target is a time, and the database's state at that time is not on the newest
	// timeline, because the cluster was later reset to a disk image.
	Abandoned bool

	chain Chain // The archive folders, one per epoch, from which the plan was made.
	// If positive, [Write] fails when a download makes no progress for this long. See [Point.Use].
	stallLimit time.Duration
}

// Bytes returns the total size of the plan's objects.
func (p *Plan) Bytes() (n int64) {
	for _, s := range p.Steps {
		n += s.Size
	}
	return n
}

// MakePlan returns a plan for the newest restore point at or before target. The plan starts with the newest
// object that holds the entire database, followed by the fewest segments. Segments may overlap, and the
// newest image of each page wins. Errors wrap [ErrTooEarly] or, for a gap or an archive without a snapshot,
// [ErrMissing].
func MakePlan(database string, chain Chain, target walstream.TXID) (*Plan, error) {
	boundary := chain.newest(target)
	base, ok := chain.base(boundary)
	if !ok {
		return nil, chain.tooEarly(target)
	}
	steps, err := chain.segmentPath(base.Max, boundary)
	if err != nil {
		return nil, err
	}
	return &Plan{
		Database: database, TXID: boundary, Newest: boundary == chain.newest(math.MaxUint64),
		Steps: append([]Step{base}, steps...), chain: chain,
	}, nil
}

// segmentPath returns the fewest segments that advance a database from the first TXID to the second. It
// greedily picks the segment that reaches furthest. The error wraps [ErrMissing] if there is a gap.
func (c Chain) segmentPath(at, boundary walstream.TXID) (steps []Step, err error) {
	rest := slices.DeleteFunc(c.stepsUntil(boundary), func(s Step) bool { return s.Max <= at || s.Min == 1 })
	slices.SortStableFunc(rest, func(a, b Step) int { return cmp.Compare(a.Min, b.Min) })
	for at < boundary {
		var best Step
		for len(rest) > 0 && rest[0].Min <= at+1 {
			if best.Folder == nil || rest[0].better(best) {
				best = rest[0]
			}
			rest = rest[1:]
		}
		if best.Folder == nil || best.Max <= at {
			last := boundary
			if len(rest) > 0 {
				last = rest[0].Min - 1
			}
			return nil, fmt.Errorf("%w; the newest restorable state before the gap is transaction %d", c.missingSegment(at+1,
				last), at)
		}
		steps = append(steps, best)
		at = best.Max
	}
	return steps, nil
}

// better compares two archived objects that a restore could apply next, and reports whether s is preferable.
// The object that reaches the later transaction wins. On a tie, it prefers the shorter range of transactions,
// then the higher compaction level, and then the smaller size. Higher levels are preferred because they are
// retained longer.
func (s Step) better(than Step) bool {
	return cmp.Or(cmp.Compare(s.Max, than.Max), cmp.Compare(s.Min, than.Min), cmp.Compare(s.Level, than.Level),
		cmp.Compare(than.Size, s.Size)) > 0
}

// oldestBase returns the oldest object that holds the entire database, or the zero value if there is none.
func (c Chain) oldestBase() (first Step) {
	for _, s := range c.stepsUntil(c.limit(0)) {
		if s.Min == 1 && (first.Folder == nil || s.Max < first.Max) {
			first = s
		}
	}
	return first
}

// tooEarly returns the error for a target that has no snapshot at or before it.
func (c Chain) tooEarly(target walstream.TXID) error {
	first, where := c.oldestBase().Max, c.last().Level(9)
	if first == 0 {
		return fmt.Errorf("%w: %s…: there is no snapshot", ErrMissing, where)
	}
	return fmt.Errorf("%w: transaction %d; the oldest snapshot (%s…) is at transaction %d", ErrTooEarly, target, where,
		first)
}
