package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// Place is one of several archive destinations that should hold the same databases.
type Place struct {
	URL  string
	Open func(context.Context) (store.Store, error) // called at most once per search
}

// Patience is a long timeout for [Newest], for callers that would lose data by restoring an older state. It
// gives the other destinations time to respond after the first one has, even if they must list hundreds of
// thousands of objects.
const Patience = 10 * time.Minute

// findResult is the result of searching one destination.
type findResult struct {
	index int
	point *Point
	err   error
}

// Newest calls [Find] on several destinations concurrently and returns the newest restore point. Once one
// destination has returned a point, Newest waits at most timeout for the others. rest holds the errors of
// the destinations that failed or timed out. If no destination has a point, their errors are returned in
// err instead.
func Newest(ctx context.Context, places []Place, name string, target Target,
	timeout time.Duration) (best *Point, rest []error, err error) {
	if len(places) == 1 {
		best, err = places[0].find(ctx, name, target)
		return best, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan findResult, len(places)) // buffered, so that a search that is given up on can still exit
	for i, p := range places {
		go func() {
			point, err := p.find(ctx, name, target)
			if err != nil {
				err = fmt.Errorf("%s: %w", p.URL, err)
			}
			results <- findResult{i, point, err}
		}()
	}
	found, rest := gather(ctx, places, results, timeout)
	if found.point == nil {
		return nil, nil, errors.Join(rest...)
	}
	found.point.target, found.point.others = target, slices.Delete(slices.Clone(places), found.index, found.index+1)
	return found.point, rest, nil
}

// gather collects the results and returns the one with the newest point. On a tie, the destination listed
// first wins.
func gather(ctx context.Context, places []Place, results <-chan findResult,
	timeout time.Duration) (best findResult, rest []error) {
	pending := map[int]bool{}
	for i := range places {
		pending[i] = true
	}
	var late <-chan time.Time
	for len(pending) > 0 {
		select {
		case a := <-results:
			delete(pending, a.index)
			if a.err != nil {
				rest = append(rest, a.err)
				continue
			}
			if late == nil {
				late = time.After(timeout)
			}
			if best.point == nil || cmp.Or(a.point.Position.Compare(best.point.Position), best.index-a.index) > 0 {
				best = a
			}
		case <-late:
			return best, append(rest, pendingErrors(places, pending, errNoResponse)...)
		case <-ctx.Done():
			return best, append(rest, pendingErrors(places, pending, ctx.Err())...)
		}
	}
	return best, rest
}

func pendingErrors(places []Place, pending map[int]bool, why error) (all []error) {
	for i, p := range places {
		if pending[i] {
			all = append(all, fmt.Errorf("%s: %w", p.URL, why))
		}
	}
	return all
}

var errNoResponse = errors.New("it does not answer")

func (p Place) find(ctx context.Context, name string, target Target) (*Point, error) {
	st, err := p.Open(ctx)
	if err != nil {
		return nil, err
	}
	return Find(ctx, st, name, target)
}

// DatabasesIn returns the sorted names of the databases in any of the destinations. It returns an error
// only if it found no database and at least one destination could not be read.
func DatabasesIn(ctx context.Context, places []Place) (names []string, err error) {
	var errs []error
	for _, p := range places {
		in, err := p.databases(ctx)
		if err != nil {
			errs = append(errs, err)
		}
		names = append(names, in...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) == 0 && len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return names, nil
}

func (p Place) databases(ctx context.Context) ([]string, error) {
	st, err := p.Open(ctx)
	if err != nil {
		return nil, err
	}
	return Databases(ctx, st)
}
