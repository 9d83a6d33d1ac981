package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/lsnode/lsnode/archive/internal/probe"
	"github.com/lsnode/lsnode/walstream"
)

// Reasons why a replica cannot be updated incrementally from its position.
var (
	// ErrNoCopy means that there is no replica or that its content is unknown.
	ErrNoCopy = errors.New("there is no replica with known content")
	// ErrLeft means that the replica has commits that are no longer on the database's timeline.
	ErrLeft = errors.New("the replica has commits that are not in the archived history")
	// ErrBegunAnew means that the Litestream replica being followed was reinitialized, or that there is no
	// evidence that it still holds the same history.
	ErrBegunAnew = errors.New("the Litestream replica may have been reinitialized")
	// ErrBehind means that the destination has only an older state than the replica.
	ErrBehind = errors.New("the archive is older than the replica")
)

// maxRawSteps is how many of the newest uncompacted segments a [Trail] remembers between polls of the archive.
// Updating a replica that is further behind requires listing the archive again.
const maxRawSteps = 100

// Trail polls one archive destination for the newest state of a database, and plans how to update a replica to
// that state. It is not safe for concurrent use.
type Trail struct {
	source *Source
	tip    *tip // the cached end of the archive; nil if the next poll must load it
	avoid  avoided
	// probe holds the state for finding new segments on an SFTP server by testing likely file names, which
	// avoids a slow directory listing; see [Trail.Poll].
	probe probe.Tail
}

// The avoided type is a set of archive objects to exclude from restore plans because they may be damaged. It
// holds all objects of the last incremental download that found damage. A successful download clears the set.
type avoided struct {
	keys map[string]bool
	why  error
}

// NewTrail returns a Trail for the database that s reads.
func NewTrail(s *Source) *Trail { return &Trail{source: s} }

// The Next method polls the archive and plans a replica's update from the given position. Its results are those
// of [Trail.Plan].
//
// If the replica is ahead of an lsnode archive, the error wraps [ErrBehind]. If it is ahead of a Litestream
// backup, Next assumes that the backup was recreated from scratch, and plans a full download.
//
// Next does not check that the archive and the replica come from the same cluster. The caller can get the
// archive's cluster ID from [Trail.Head].
func (t *Trail) Next(ctx context.Context, at walstream.Position) (plan *Plan, why, err error) {
	head, err := t.Head(ctx)
	if err != nil {
		return nil, nil, err
	}
	if !t.tip.folder.Litestream() && !head.Is(at) && head.Compare(Head{Position: at}) < 0 {
		return nil, nil, fmt.Errorf("%w: it ends at %s, and the replica is at %s", ErrBehind, head.Position, at)
	}
	return t.Plan(ctx, at)
}

// The Plan method lists what to download to bring a replica from the given position to the archive's newest
// known state. The plan is nil if the replica is already there. Pass the zero position if there is no replica.
// The archive must not be older than the replica.
//
// The plan normally covers only the missing transactions. It may cover the entire database instead, if that
// takes fewer bytes.
//
// If an incremental update is impossible, the plan covers the entire database, and the second result explains
// why. That explanation is not a failure. Failures are returned in err, as for [Source.Plan].
func (t *Trail) Plan(ctx context.Context, at walstream.Position) (plan *Plan, why, err error) {
	if tip := t.tip; tip != nil && !at.IsZero() {
		if tip.head.Is(at) {
			return nil, nil, nil
		}
		folder := tip.folder
		recent := Chain{&folder}
		steps, why := recent.next(at)
		if n := len(steps); why == nil && t.avoid.why == nil && n > 0 && steps[n-1].Max == tip.last.Max {
			return recent.incrementalPlan(t.source.database, at.TXID, steps), nil, nil
		}
	}
	if plan, why, err = t.planFromChain(ctx, at); err != nil {
		return nil, nil, fmt.Errorf("plan update: %w", err)
	}
	return plan, why, nil
}

// The Write method downloads the archive objects in the plan and writes their database pages to w, like the
// function [Write]. If an incremental plan fails on damaged data, t remembers the plan's objects, and
// [Trail.Plan] then avoids them.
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

// The next method returns the segments that bring a replica from the given position to the newest archived
// state. If that is impossible, it returns the reason.
//
// Do not call it for a replica that is already up to date. It treats a replica at or past the archive's last
// TXID as having diverged from the archive.
func (c Chain) next(at walstream.Position) (steps []Step, why error) {
	if at.IsZero() {
		return nil, ErrNoCopy
	}
	for _, f := range c {
		if f.Manifest.Left(at) {
			return nil, fmt.Errorf("%w: epoch %d continued from transaction %d, and the replica is at %d of epoch %d",
				ErrLeft, f.Manifest.Epoch, f.Manifest.Start.TXID, at.TXID, at.Epoch)
		}
	}
	end := max(c.newest(math.MaxUint64), c[0].Manifest.Branch)
	if end <= at.TXID {
		why = ErrLeft
		if c[0].Litestream() {
			why = ErrBegunAnew
		}
		return nil, fmt.Errorf("%w: the archive ends with transaction %d, and the replica is at %d", why, end, at.TXID)
	}
	return c.segmentPath(at.TXID, end)
}

// incrementalPlan returns a plan that applies the given segments on top of a replica's current TXID. It returns
// nil if there are no segments.
func (c Chain) incrementalPlan(database string, at walstream.TXID, steps []Step) *Plan {
	if len(steps) == 0 {
		return nil
	}
	return &Plan{Database: database, After: at, TXID: steps[len(steps)-1].Max, Newest: true, Steps: steps, chain: c}
}

// planFromChain is the slow path of [Trail.Plan]: it plans a replica's update from a new listing of the
// archive, not from the cached one. It reads older epochs only as needed.
func (t *Trail) planFromChain(ctx context.Context, at walstream.Position) (plan *Plan, why, err error) {
	chain, err := t.source.chain(ctx, 0)
	if err != nil {
		return nil, nil, err
	}
	if t.tip != nil && (t.tip.folder.Manifest != chain[0].Manifest || t.tip.folder.scope != chain[0].scope) {
		t.tip = nil
	}
	for !at.IsZero() && chain.last().Manifest.Branch > at.TXID {
		longer, err := t.source.extend(ctx, chain)
		if errors.Is(err, ErrMissing) { // The preceding epoch's folder is gone, probably deleted by retention. Plan without it.
			break
		}
		if err != nil {
			return nil, nil, err
		}
		chain = longer
	}
	steps, why := t.avoid.without(chain).next(at)
	if ahead, _ := chain.next(at); len(ahead) > 0 && (errors.Is(why, ErrLeft) || errors.Is(why, ErrBegunAnew)) {
		// The archive has segments newer than the replica, but t.avoid excluded them from planning as possibly
		// damaged. The archive then seemed to end too early, which was mistaken for divergence from the
		// replica. Report the damage instead.
		return nil, nil, t.avoid.why
	}
	if why == nil {
		plan = chain.incrementalPlan(t.source.database, at.TXID, steps)
		if full, err := MakePlan(t.source.database, t.avoid.without(chain), math.MaxUint64); err == nil &&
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
	// A full restore would not move the replica forward, so report the missing segments instead.
	if err == nil && errors.Is(why, ErrMissing) && plan.TXID <= at.TXID {
		err = why
	}
	if err != nil {
		return nil, nil, errors.Join(err, t.avoid.why)
	}
	return plan, why, nil
}

// The without method returns the archive listing c minus the objects suspected of damage. It does not modify c.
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
