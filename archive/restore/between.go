package restore

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// checkExact returns an error wrapping [ErrBetween] if a restore cannot stop at target t. The txid parameter is
// t converted to a transaction ID.
//
// These targets are rejected:
//   - A transaction that is not the last one in an archived object.
//   - A time that falls into a gap in the archive.
//   - A time whose next restore point is dated in the future. That date is wrong, so the restore point might
//     really precede the target.
//
// If the archive has no snapshot early enough, checkExact returns nil and leaves the error to MakePlan.
func (s *Source) checkExact(ctx context.Context, chain Chain, t Target, txid walstream.TXID) error {
	before := chain.newest(txid)
	if before == 0 || txid == math.MaxUint64 || t.TXID == before {
		return nil
	}
	if _, ok := chain.base(before); !ok {
		return nil
	}
	if t.TXID == 0 && chain.contiguousAfter(before) {
		if dated, err := s.nextIsFutureDated(ctx, chain, before); err != nil || !dated {
			return err
		}
	}
	requested := fmt.Sprintf("the state after transaction %d", t.TXID)
	if t.TXID == 0 {
		requested = fmt.Sprintf("the commits from transaction %d until %s", before+1,
			t.Time.UTC().Format(time.RFC3339Nano))
	}
	var near []string
	for _, end := range []walstream.TXID{chain.nearestRestorable(before, -1), chain.nearestRestorable(txid+1, 1)} {
		if end == 0 {
			continue
		}
		at, err := s.timeAt(ctx, chain, end)
		if err != nil {
			return err
		}
		near = append(near, fmt.Sprintf("transaction %d at %s", end, at.UTC().Format(time.RFC3339Nano)))
	}
	return fmt.Errorf("%w: %s; nearest available: %s (--or-before selects the earlier one)", ErrBetween, requested,
		strings.Join(near, ", and "))
}

// timeAt returns the commit time of the given transaction. The chain (the epoch folders that the restore reads)
// must contain a segment or snapshot that ends exactly at that transaction.
func (s *Source) timeAt(ctx context.Context, chain Chain, end walstream.TXID) (time.Time, error) {
	steps := chain.stepsUntil(end)
	return s.timeOf(ctx, steps[slices.IndexFunc(steps, func(step Step) bool { return step.Max == end })])
}

// maxClockSkew is how far a correct clock on another host may be ahead of this host's.
const maxClockSkew = time.Minute

// nextIsFutureDated looks at the first restore point after the given TXID. It reports whether that point's
// commit time is more than maxClockSkew in the future, and therefore cannot be trusted.
func (s *Source) nextIsFutureDated(ctx context.Context, chain Chain, boundary walstream.TXID) (bool, error) {
	next := chain.nearestRestorable(boundary+1, 1)
	if next == 0 {
		return false, nil
	}
	at, err := s.timeAt(ctx, chain, next)
	return time.Until(at) > maxClockSkew, err
}

// contiguousAfter reports whether the archive continues without a gap after the given transaction, or ends
// there. A snapshot taken several transactions later does not close a gap, because it lacks the states in
// between.
func (c Chain) contiguousAfter(boundary walstream.TXID) bool {
	more := false
	for _, s := range c.stepsUntil(math.MaxUint64) {
		if s.Max > boundary {
			more = true
			if s.Min <= boundary+1 && (s.Min > 1 || s.Max == boundary+1) {
				return true
			}
		}
	}
	return !more
}

// nearestRestorable returns the nearest TXID to which the database can be restored, starting at the given
// TXID and including it. It searches forward if direction is 1 and backward if it is -1. It returns 0 if
// there is none.
func (c Chain) nearestRestorable(from walstream.TXID, direction int) walstream.TXID {
	points := c.restorePoints()
	i, found := slices.BinarySearch(points, from)
	if !found && direction < 0 {
		i--
	}
	if i < 0 || i == len(points) {
		return 0
	}
	return points[i]
}

// restorePoints returns the TXIDs at which a restore can stop, in ascending order. These are the TXIDs at which
// archived objects end. After a gap in the archive, none qualifies until the next full copy of the database.
func (c Chain) restorePoints() (points []walstream.TXID) {
	steps := c.stepsUntil(math.MaxUint64)
	slices.SortFunc(steps, func(a, b Step) int { return cmp.Compare(a.Max, b.Max) })
	var reached walstream.TXID
	for _, s := range steps {
		if s.Max > reached && s.Min <= reached+1 {
			reached = s.Max
			points = append(points, reached)
		}
	}
	return points
}
