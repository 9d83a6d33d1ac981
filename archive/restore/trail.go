package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// Reasons why a replica cannot be updated incrementally from its position.
var (
	// ErrNoCopy means that there is no replica or that its content is unknown.
	ErrNoCopy = errors.New("there is no copy with a known content")
	// ErrLeft means that the replica has commits that are no longer on the database's timeline.
	ErrLeft = errors.New("the database has gone another way since an earlier commit")
	// ErrBegunAnew means that the Litestream replica being followed ends before the local position, so it must
	// have been reinitialized.
	ErrBegunAnew = errors.New("the replica was begun anew")
)

// maxRawSteps is the maximum number of new uncompacted segments that Next plans to download without first
// looking for compacted segments that cover them.
const maxRawSteps = 100

// Trail repeatedly plans how to bring a live replica to the newest state. It remembers where the archive
// ended, so that polling an idle archive takes two small list requests. It is not safe for concurrent use.
type Trail struct {
	source      *Source
	newest      *Folder        // the newest folder, without its objects; nil if unknown
	from        walstream.TXID // First TXID of the last raw segment seen in the newest folder; 0 if unknown.
	snapshotEnd walstream.TXID // TXID of the last snapshot seen in the newest folder.
	avoid       avoided
}

// avoided holds the keys of all objects of an incremental plan that failed because one of them was damaged.
// Later plans exclude these objects, until a plan has been executed successfully.
type avoided struct {
	keys map[string]bool
	why  error
}

// NewTrail returns a Trail for the database s.
func NewTrail(s *Source) *Trail { return &Trail{source: s} }

// Next returns a plan that brings a replica from the given position to the newest state, or nil if the
// replica is up to date. The zero position means that there is no replica.
//
// The plan is normally incremental: it has only the segments after the position. If that is impossible, the
// plan restores the entire database and the result why holds the reason. If a full restore is chosen only
// because it is the smaller download, why is nil. Errors are those of [Source.Plan].
func (t *Trail) Next(ctx context.Context, at walstream.Position) (plan *Plan, why, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("look for what is new: %w", err)
		}
	}()
	if !at.IsZero() {
		near, err := t.pollNewest(ctx, at.TXID)
		if err != nil {
			return nil, nil, err
		}
		if near != nil {
			if steps, why := near.next(at); why == nil {
				return near.incrementalPlan(t.source.database, at.TXID, steps), nil, nil
			}
		}
	}
	return t.planFromChain(ctx, at)
}

// Write executes a plan returned by Next, as [Write] does. If an incremental plan fails on a damaged
// object, the next plan avoids all objects of that plan.
func (t *Trail) Write(ctx context.Context, plan *Plan, w io.WriterAt, o Options) (Result, error) {
	r, err := Write(ctx, t.source.store, plan, w, o)
	if err == nil {
		t.avoid = avoided{}
	} else if errors.Is(err, ErrDamaged) && plan.After != 0 {
		t.avoid = avoided{keys: map[string]bool{}, why: err}
		for _, s := range plan.Steps {
			t.avoid.keys[s.Key()] = true
		}
	}
	return r, err
}

// next returns the segments that bring a replica from the given position to the end of the chain. It
// returns none if the replica is at or past the end, as when a new primary has not archived that far yet.
// It returns an error if the replica needs a full restore.
func (c Chain) next(at walstream.Position) (steps []Step, why error) {
	if at.IsZero() {
		return nil, ErrNoCopy
	}
	for _, f := range c {
		if f.Manifest.Left(at) {
			return nil, fmt.Errorf("%w: epoch %d went on from transaction %d, and the copy is at %d of epoch %d",
				ErrLeft, f.Manifest.Epoch, f.Manifest.Start.TXID, at.TXID, at.Epoch)
		}
	}
	end := max(c.newest(math.MaxUint64), c[0].Manifest.Branch)
	if end < at.TXID && c[0].Litestream() {
		return nil, fmt.Errorf("%w: it ends with transaction %d, and the copy is at %d", ErrBegunAnew, end, at.TXID)
	}
	return c.segmentPath(at.TXID, end)
}

// incrementalPlan returns a plan that applies the given segments to a replica at the given TXID, or nil if
// there are no segments.
func (c Chain) incrementalPlan(database string, at walstream.TXID, steps []Step) *Plan {
	if len(steps) == 0 {
		return nil
	}
	return &Plan{Database: database, After: at, TXID: steps[len(steps)-1].Max, Newest: true, Steps: steps, chain: c}
}

// pollNewest is the fast path of Next. It lists only the newest folder's raw segments that may follow the
// given TXID, and returns them as a chain of one folder. It returns nil if a full listing is needed.
func (t *Trail) pollNewest(ctx context.Context, at walstream.TXID) (Chain, error) {
	if t.avoid.why != nil {
		return nil, nil
	}
	if t.newest == nil {
		if t.source.database == "" {
			return nil, nil
		}
		if err := t.loadNewestEpoch(ctx); err != nil {
			return nil, err
		}
	}
	f, err := t.segments(ctx, at)
	if err != nil {
		return nil, err
	}
	switch n := len(f.Objects); {
	case n > maxRawSteps:
		return nil, nil
	case n > 0 && f.Objects[n-1].Max > at:
		return Chain{f}, nil
	// No new segment was found, but that is not conclusive. Without an earlier listing (t.from is 0), a segment
	// that starts before the position may have been missed. And Litestream may have restarted its TXIDs.
	// Request a full listing.
	case t.from == 0, f.Litestream():
		return nil, nil
	}
	if more, err := t.hasNewSnapshotOrEpoch(ctx, at); err != nil || more {
		return nil, err
	}
	return Chain{t.newest}, nil
}

// loadNewestEpoch finds the newest epoch and reads its manifest.
func (t *Trail) loadNewestEpoch(ctx context.Context) error {
	epochs, err := t.source.Epochs(ctx)
	if err != nil {
		return err
	}
	if len(epochs) == 0 {
		return fmt.Errorf("%w: %s at %s", ErrNoDatabase, t.source.database, t.source.store.URL())
	}
	epoch := slices.Max(epochs)
	f := &Folder{Folder: layout.EpochFolder(t.source.database, epoch, t.source.store.Directory())}
	if err := t.source.manifest(ctx, f, epoch); err != nil {
		return err
	}
	t.newest, t.from, t.snapshotEnd = f, 0, 0
	return nil
}

// segments lists the raw segments of the newest folder that may contain transactions after the given TXID.
func (t *Trail) segments(ctx context.Context, at walstream.TXID) (*Folder, error) {
	f, from := *t.newest, at+1
	if t.from != 0 {
		// List from the last known segment on. A replica that was updated from another destination may be in the
		// middle of that segment.
		from = min(from, t.from)
	}
	prefix := f.Level(layout.LevelRaw)
	if err := t.source.list(ctx, &f, prefix, strings.TrimPrefix(prefix, f.Prefix+"/"), prefix+from.String()); err != nil {
		return nil, err
	}
	if n := len(f.Objects); n > 0 {
		t.from = max(t.from, f.Objects[n-1].Min)
	}
	return &f, nil
}

// hasNewSnapshotOrEpoch reports whether the archive has a newer epoch or a snapshot beyond the given TXID,
// or whether the newest folder has disappeared. One listing suffices, because snapshots and newer epochs
// sort after all segments of the newest folder.
func (t *Trail) hasNewSnapshotOrEpoch(ctx context.Context, at walstream.TXID) (bool, error) {
	f := t.newest
	known := f.Key(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: t.snapshotEnd})
	there := false
	for o, err := range t.source.store.List(ctx, t.source.database+"/", strings.TrimSuffix(known, ".ltx"), false) {
		if err != nil {
			return false, fmt.Errorf("list what is new: %w", err)
		}
		there = true
		name, isSnapshot := strings.CutPrefix(o.Key, f.Level(layout.LevelSnapshot))
		if !isSnapshot && strings.HasPrefix(o.Key, f.Prefix+"/") {
			continue
		}
		s, err := layout.ParseName(layout.LevelSnapshot, name)
		if !isSnapshot || err == nil && s.Max > at {
			return true, nil
		}
		t.snapshotEnd = max(t.snapshotEnd, s.Max)
	}
	// An empty listing means that the folder is gone, because it should include the known snapshot or the
	// manifest. The exception is a local directory with no known snapshot: there the manifest sorts before the
	// start of the listing.
	return !there && (t.snapshotEnd != 0 || !f.Directory), nil
}

// planFromChain is the slow path of Next. It lists as many folders as the plan requires.
func (t *Trail) planFromChain(ctx context.Context, at walstream.Position) (plan *Plan, why, err error) {
	chain, err := t.source.chain(ctx, 0)
	if err != nil {
		return nil, nil, err
	}
	t.cacheNewest(chain[0])
	for !at.IsZero() && chain.last().Manifest.Branch > at.TXID {
		longer, err := t.source.extend(ctx, chain)
		if errors.Is(err, ErrMissing) { // The parent folder is gone, probably deleted by retention. Plan without it.
			break
		}
		if err != nil {
			return nil, nil, err
		}
		chain = longer
	}
	steps, why := t.avoid.without(chain).next(at)
	if why == nil {
		if ahead, _ := chain.next(at); len(steps) == 0 && len(ahead) > 0 {
			return nil, nil, t.avoid.why
		}
		plan = chain.incrementalPlan(t.source.database, at.TXID, steps)
		if full, err := MakePlan(t.source.database, t.avoid.without(chain), math.MaxUint64); plan != nil && err == nil &&
			full.Bytes() < plan.Bytes() {
			plan = full
		}
		return plan, nil, nil
	}
	for !chain.suffices(math.MaxUint64) {
		if chain, err = t.source.extend(ctx, chain); err != nil {
			return nil, nil, errors.Join(why, err)
		}
	}
	plan, err = MakePlan(t.source.database, t.avoid.without(chain), math.MaxUint64)
	// Segments are missing after the replica's position, and a full restore would get no further. Report the
	// gap.
	if err == nil && errors.Is(why, ErrMissing) && plan.TXID <= at.TXID {
		err = why
	}
	if err != nil {
		return nil, nil, errors.Join(err, t.avoid.why)
	}
	return plan, why, nil
}

// cacheNewest remembers f as the newest folder, along with its last raw segment and snapshot.
func (t *Trail) cacheNewest(f *Folder) {
	newest := *f
	newest.Objects = nil
	t.newest, t.from, t.snapshotEnd = &newest, 1, 0
	for _, o := range f.Objects {
		switch o.Level {
		case layout.LevelRaw:
			t.from = max(t.from, o.Min)
		case layout.LevelSnapshot:
			t.snapshotEnd = max(t.snapshotEnd, o.Max)
		}
	}
}

// without returns c without the avoided objects. It does not modify c.
func (a avoided) without(c Chain) Chain {
	if a.why == nil {
		return c
	}
	var rest Chain
	for _, f := range c {
		f := *f
		f.Objects = slices.DeleteFunc(slices.Clone(f.Objects), func(o Object) bool { return a.keys[f.Key(o.Segment)] })
		rest = append(rest, &f)
	}
	return rest
}
