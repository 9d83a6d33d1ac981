package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// Target says to where a database is restored. The zero value means as far as the
// archive goes; at most one of TXID and Time may be set. What the archive has not reached yet is
// an error that wraps [ErrTooLate]: a transaction after its last one, or a time that is
// still to come. A time since the last commit is none: in a database that rests, that
// commit is what was there. [Plan.Newest] tells it from an earlier one.
//
// Where the archive has not got just that moment, as within a segment or after an outage that
// the primary's log did not outlast, it is an error that wraps [ErrBetween] and names the nearest
// moments that it has.
type Target struct {
	TXID walstream.TXID // the state after this transaction
	Time time.Time      // the newest boundary whose newest commit is not after it
	// Before takes the newest moment before where the archive has not got the very one.
	Before bool
	// Epoch is the last one that counts, where the archive has lines that went different ways:
	// what it holds after the branch to a later epoch counts again. Default: the newest.
	Epoch walstream.Epoch
}

// at returns the newest boundary of the chain that is not after a time, and the
// chain, made as long as that took. Times ascend, so it asks for a few objects' times only. In
// archives of earlier versions they may go back, where a clock was set back: the newest ones are
// asked first, since a clock is right again later.
func (s *Source) at(ctx context.Context, chain Chain, t time.Time) (walstream.TXID, Chain, error) {
	for i := 0; ; i++ {
		boundary, err := s.within(ctx, chain[i].ends(chain.limit(i)), t)
		if err != nil || boundary != 0 {
			return boundary, chain, err
		}
		if chain.last().Manifest.Parent == 0 {
			return 0, nil, s.beforeAll(ctx, chain, t)
		}
		// A parent that is gone was retired with its snapshots: nothing is that old.
		longer, err := s.extend(ctx, chain)
		if errors.Is(err, ErrMissing) && chain.suffices(chain.newest(chain.limit(0))) {
			return 0, nil, errors.Join(s.beforeAll(ctx, chain, t), err)
		}
		if err != nil {
			return 0, nil, err
		}
		chain = longer
	}
}

// reaches returns an error if the target is beyond the archive's end. The chain
// suffices for the target.
func (s *Source) reaches(ctx context.Context, chain Chain, t Target) error {
	end := chain.newest(math.MaxUint64)
	if end == 0 || t.TXID <= end && !t.Time.After(time.Now()) {
		return nil
	}
	at, err := s.timeAt(ctx, chain, end)
	if err != nil {
		return err
	}
	asked := fmt.Sprintf("transaction %d", t.TXID)
	if t.TXID == 0 {
		if !t.Time.After(at) { // the primary's clock is ahead of this one
			return nil
		}
		asked = t.Time.UTC().Format(time.RFC3339Nano) + ", which is still to come"
	}
	return fmt.Errorf("%w: %s; it ends with transaction %d, of %s", ErrTooLate, asked, end,
		at.UTC().Format(time.RFC3339Nano))
}

// within returns the last of the steps' boundaries whose time is not after t, or 0. It looks from
// the end on, in steps that double, and then between the last two.
func (s *Source) within(ctx context.Context, ends []Step, t time.Time) (walstream.TXID, error) {
	var failed error
	later := func(i int) bool {
		if failed != nil {
			return true
		}
		at, err := s.timeOf(ctx, ends[i])
		failed = err
		return at.After(t)
	}
	low, high := len(ends)-1, len(ends) // ends[high:] are later
	for back := 1; low >= 0 && later(low); back *= 2 {
		low, high = low-back, low
	}
	low = max(low, 0)
	n := low + sort.Search(high-low, func(i int) bool { return later(low + i) })
	if failed != nil || n == 0 {
		return 0, failed
	}
	return ends[n-1].Max, nil
}

// ends returns one object for each boundary of the folder up to a limit, in
// ascending order.
func (f *Folder) ends(limit walstream.TXID) []Step {
	byEnd := map[walstream.TXID]Object{}
	for _, o := range f.Objects {
		if _, ok := byEnd[o.Max]; !ok && o.Max <= limit {
			byEnd[o.Max] = o
		}
	}
	ends := make([]Step, 0, len(byEnd))
	for _, o := range byEnd {
		ends = append(ends, Step{f, o})
	}
	slices.SortFunc(ends, func(a, b Step) int { return cmp.Compare(a.Max, b.Max) })
	return ends
}

// timeOf returns the time of the newest commit in an object. That in its header is what a copy
// keeps, of a Litestream replica as well: files get the time of the copy.
func (s *Source) timeOf(ctx context.Context, step Step) (time.Time, error) {
	if !step.Folder.Litestream() {
		o, err := s.store.Stat(ctx, step.Key())
		if err != nil {
			return time.Time{}, objectError(step, err)
		}
		if !layout.Lost(o.Meta) {
			contents, err := layout.ParseContents(o.Meta)
			if err != nil {
				return time.Time{}, objectError(step, err)
			}
			return contents.Time, nil
		}
	}
	h, err := readHeader(ctx, s.store, step)
	return h.Time, err
}

// beforeAll is the error that a time is before everything.
func (s *Source) beforeAll(ctx context.Context, chain Chain, t time.Time) error {
	first := chain.oldestBase()
	if first.Folder == nil {
		return chain.tooEarly(0)
	}
	oldest, err := s.timeOf(ctx, first)
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: %s; the oldest snapshot, %s, is of %s", ErrTooEarly, t.UTC().Format(time.RFC3339Nano),
		first.Key(), oldest.UTC().Format(time.RFC3339Nano))
}
