package restore

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/lsnode/lsnode/walstream"
)

// Plan is what has to be read to restore a database to a boundary.
type Plan struct {
	Database string
	TXID     walstream.TXID // the boundary
	Newest   bool           // the archive ends there
	Steps    []Step         // the base, then segments in ascending order
	After    walstream.TXID // the boundary from which the steps lead on, without a base; 0: they make the whole database

	chain Chain // that it was made from
}

// Bytes returns how much there is to read.
func (p *Plan) Bytes() (n int64) {
	for _, s := range p.Steps {
		n += s.Size
	}
	return n
}

// MakePlan returns how to restore to the newest boundary not after a transaction:
// the newest object with the whole database, then the fewest segments. Segments may
// overlap: of each page the newest image counts. Errors wrap [ErrTooEarly] or, for
// a gap, [ErrMissing].
func MakePlan(database string, chain Chain, target walstream.TXID) (*Plan, error) {
	boundary := chain.newest(target)
	base, ok := chain.base(boundary)
	if !ok {
		return nil, chain.tooEarly(target)
	}
	steps, err := chain.lead(base.Max, boundary)
	if err != nil {
		return nil, err
	}
	return &Plan{
		Database: database, TXID: boundary, Newest: boundary == chain.newest(math.MaxUint64),
		Steps: append([]Step{base}, steps...), chain: chain,
	}, nil
}

// lead returns the fewest segments that lead from one boundary to a later one. An error wraps [ErrMissing]:
// there is a gap.
func (c Chain) lead(at, boundary walstream.TXID) (steps []Step, err error) {
	rest := slices.DeleteFunc(c.until(boundary), func(s Step) bool { return s.Max <= at || s.Min == 1 })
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
			return nil, fmt.Errorf("%w; the newest state before it is transaction %d", c.missingSegment(at+1, last), at)
		}
		steps = append(steps, best)
		at = best.Max
	}
	return steps, nil
}

// better tells whether a step leads further than another one that may follow the
// same boundary, or as far with less to read; of two with the same, the one that is kept longer.
func (s Step) better(than Step) bool {
	return cmp.Or(cmp.Compare(s.Max, than.Max), cmp.Compare(s.Min, than.Min), cmp.Compare(s.Level, than.Level),
		cmp.Compare(than.Size, s.Size)) > 0
}

// oldestBase returns the oldest object that holds the whole database; the zero value if there is none.
func (c Chain) oldestBase() (first Step) {
	for _, s := range c.until(c.limit(0)) {
		if s.Min == 1 && (first.Folder == nil || s.Max < first.Max) {
			first = s
		}
	}
	return first
}

// tooEarly is the error that there is no base for a target.
func (c Chain) tooEarly(target walstream.TXID) error {
	first, where := c.oldestBase().Max, c.last().Level(9)
	if first == 0 {
		return fmt.Errorf("%w: %s…: there is no snapshot", ErrMissing, where)
	}
	return fmt.Errorf("%w: transaction %d; the oldest snapshot (%s…) is of transaction %d", ErrTooEarly, target, where,
		first)
}
