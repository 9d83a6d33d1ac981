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

// Target specifies the point to which a database is restored. The zero value means the end of the archive. At
// most one of TXID and Time may be set.
//
// Commits are archived in batches called segments. A restore can stop only at the end of a segment or at a
// snapshot. These are the restore points.
//
// A TXID must be a restore point. A time selects the latest restore point at or before it. If the next segment
// may also hold commits from before that time, [Plan.Inexact] is set. [Point.RejectKnownLoss] and
// [Point.RejectPossibleLoss] limit the age of those commits.
//
// A target can fail with these errors:
//   - [ErrBetween], for a TXID between two restore points, or a time within a gap in the archive.
//   - [ErrTooLate], for a TXID beyond the end of the archive, or a future time after the last commit.
//
// To get the nearest earlier restore point instead of these errors, set [Target.Before].
type Target struct {
	TXID walstream.TXID // Restore to the state just after this transaction.
	Time time.Time      // Restore to the newest restore point committed at or before this time.
	// Before selects the nearest earlier restore point if the archive lacks the exact target.
	Before bool
	// The Epoch field makes the restore ignore everything that was archived in later epochs. This gives access
	// to commits that a later failover discarded. The default is the newest epoch.
	Epoch walstream.Epoch
	// Incarnation selects one of the databases that have had the name, by [layout.Incarnation.ID]. The default is
	// the newest one. That is a deleted one if the name was not used again. A restore never crosses from one
	// incarnation to another.
	Incarnation walstream.TXID
	// After excludes the incarnations that ended at or before this position, even from a destination that has not
	// recorded their deletion. It is ignored if Incarnation is set.
	After walstream.Position
}

// boundaryAt returns the TXID of the newest restore point committed at or before t. It appends older archive
// folders to the given [Chain] as needed, and returns the extended chain.
//
// In archives from earlier lsnode versions, commit times can jump backward after a clock correction, so a time
// can occur twice. boundaryAt then prefers the occurrence after the correction, and returns the reason for doubt.
func (s *Source) boundaryAt(ctx context.Context, chain Chain, t time.Time) (_ walstream.TXID, doubt string, _ Chain, err error) {
	var scanned walstream.TXID
	for i, scanning := 0, false; ; i++ {
		if !scanning && chain[i].timesMayGoBack() {
			scanning = true
			if scanned, doubt, err = s.scanByTime(ctx, chain, t); err != nil {
				return 0, "", nil, err
			}
		}
		var boundary walstream.TXID
		if ends := chain[i].ends(chain.limit(i)); !scanning {
			boundary, err = s.searchByTime(ctx, ends, t)
		} else if slices.ContainsFunc(ends, func(end Step) bool { return end.Max == scanned }) {
			boundary = scanned
		}
		if err != nil || boundary != 0 {
			return boundary, doubt, chain, err
		}
		if linked, err := s.bridge(ctx, chain); err != nil {
			return 0, "", nil, err
		} else if !linked {
			return 0, "", nil, s.timeTooEarly(ctx, chain, t)
		}
		// Continue the search in the preceding epoch's folder. Retention deletes old folders once a later
		// snapshot makes them unnecessary. So if the folder is missing and such a snapshot exists, assume that
		// it expired and report the target time as too early.
		longer, err := s.extend(ctx, chain)
		if errors.Is(err, ErrMissing) && chain.suffices(chain.newest(chain.limit(0))) {
			return 0, "", nil, errors.Join(s.timeTooEarly(ctx, chain, t), err)
		}
		if err != nil {
			return 0, "", nil, err
		}
		chain = longer
	}
}

// checkNotPastEnd returns an error wrapping [ErrTooLate] if the target is beyond the end of the archive. A time
// in the past never counts as beyond the end, because the database may have been idle since its last commit.
//
// The chain argument must already list every epoch that the restore needs.
func (s *Source) checkNotPastEnd(ctx context.Context, chain Chain, t Target) error {
	end := chain.newest(math.MaxUint64)
	if end == 0 || t.TXID <= end && !t.Time.After(time.Now()) {
		return nil
	}
	at, err := s.timeAt(ctx, chain, end)
	if err != nil {
		return err
	}
	requested := fmt.Sprintf("transaction %d", t.TXID)
	if t.TXID == 0 {
		// t.Time is in the future by this host's clock, but the primary's clock may be ahead of ours. So accept
		// t.Time if it is no later than the archive's last commit.
		if !t.Time.After(at) {
			return nil
		}
		requested = t.Time.UTC().Format(time.RFC3339Nano) + " is in the future"
	}
	return fmt.Errorf("%w: %s; the archive ends with transaction %d at %s", ErrTooLate, requested, end,
		at.UTC().Format(time.RFC3339Nano))
}

// searchByTime finds the newest of the given objects whose last commit was at or before t. It returns that
// commit's TXID, or 0 if there is none. It uses an exponential search from the newest object.
func (s *Source) searchByTime(ctx context.Context, ends []Step, t time.Time) (walstream.TXID, error) {
	var failed error
	later := func(i int) bool {
		if failed != nil {
			return true
		}
		at, err := s.timeOf(ctx, ends[i])
		failed = err
		return at.After(t)
	}
	low, high := len(ends)-1, len(ends) // Invariant: the objects in ends[high:] were committed after t.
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

// ends returns the folder's objects that end at or before limit, sorted by their last TXID. If several end at
// the same TXID, it returns only one of them.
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

// timeOf returns the time of the newest commit in an archived segment or snapshot. It takes the time from the
// object's metadata if lsnode stored any, and otherwise from the LTX file header. A file's modification time
// would not do, because copying changes it.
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

// timeTooEarly returns the error for a time before the oldest snapshot.
func (s *Source) timeTooEarly(ctx context.Context, chain Chain, t time.Time) error {
	first := chain.oldestBase()
	if first.Folder == nil {
		return chain.tooEarly(0)
	}
	oldest, err := s.timeOf(ctx, first)
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: %s; the oldest snapshot, %s, is from %s", ErrTooEarly, t.UTC().Format(time.RFC3339Nano),
		first.Key(), oldest.UTC().Format(time.RFC3339Nano))
}
