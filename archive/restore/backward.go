package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// scanParallelism is how many commit times are read concurrently from a folder whose times may go backward.
const scanParallelism = 16

// timesMayGoBack reports whether the folder may come from a version of lsnode that dated commits by the host's
// clock alone. The releases that keep commit times in order also record the database's file name.
func (f *Folder) timesMayGoBack() bool { return !f.Litestream() && f.FileName == "" }

// datedPoint is a restore point with its commit time.
type datedPoint struct {
	txid walstream.TXID
	time time.Time
}

// scanByTime is [Source.boundaryAt] for a timeline whose commit times may go backward. A binary search can
// miss the right point there, so scanByTime reads every time. It returns the last restore point that is dated at
// or before t, or 0 if there is none, and the reason if that point is in doubt.
func (s *Source) scanByTime(ctx context.Context, chain Chain, t time.Time) (txid walstream.TXID, doubt string, err error) {
	for {
		if linked, err := s.bridge(ctx, chain); err != nil {
			return 0, "", err
		} else if !linked {
			break
		}
		longer, err := s.extend(ctx, chain)
		if errors.Is(err, ErrMissing) || errors.Is(err, ErrDamaged) || errors.Is(err, store.ErrSealed) {
			break // Planning reports the older folder's problem if the restore needs that folder.
		}
		if err != nil {
			return 0, "", err
		}
		chain = longer
	}
	var steps []Step
	for i, f := range slices.Backward(chain) {
		steps = append(steps, f.ends(chain.limit(i))...)
	}
	points, unusable := make([]datedPoint, len(steps)), make([]error, len(steps))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(scanParallelism)
	for i, step := range steps {
		group.Go(func() error {
			at, err := s.timeOf(ctx, step)
			// An expired or damaged object is no restore point, and must not prevent restores that do not need it.
			if errors.Is(err, ErrMissing) || errors.Is(err, ErrDamaged) {
				unusable[i] = err
				return nil
			}
			points[i] = datedPoint{step.Max, at}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return 0, "", err
	}
	txid, doubt = lastAtOrBefore(slices.DeleteFunc(points, func(p datedPoint) bool { return p.txid == 0 }), t)
	// The next object may be dated before t too.
	if next := slices.IndexFunc(steps, func(step Step) bool { return step.Max > txid }); next >= 0 {
		err = unusable[next]
	}
	return txid, doubt, err
}

// lastAtOrBefore returns the last of the points that is dated at or before t, and the reason if that choice may be
// wrong.
//
// A small step backward, as between the clocks of two hosts, matters only for a time within the step. A large one
// shows that an unknown number of commits before or after it have wrong times.
func lastAtOrBefore(points []datedPoint, t time.Time) (txid walstream.TXID, doubt string) {
	for i, p := range points {
		if !p.time.After(t) {
			txid = p.txid
		}
		if i == 0 {
			continue
		}
		before := points[i-1]
		if back := before.time.Sub(p.time); back > maxClockSkew || !p.time.After(t) && before.time.After(t) {
			doubt = fmt.Sprintf("commit times go back by %s between transactions %d and %d, because a clock was wrong",
				back.Round(time.Millisecond), before.txid, p.txid)
		}
	}
	return txid, doubt
}
