package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// Destination is one of several archive destinations that should hold the same databases.
type Destination struct {
	URL  string
	Open func(context.Context) (store.Store, error) // connects to the destination; called at most once per search
}

// Patience is a long timeout for [Search.Newest]. Use it if giving up on a slow archive destination could lose data,
// because that destination may have the newest commits. It allows for listing hundreds of thousands of objects.
const Patience = 10 * time.Minute

// ShortPatience is how long to wait for a slow archive destination if a different destination can be used
// instead. It suits callers that cannot wait long, such as interactive commands.
const ShortPatience = 10 * time.Second

// NoticeAfter is how long a destination may take to respond before the operator is told about the wait.
const NoticeAfter = 3 * time.Second

// ErrNoResponse means that a destination did not respond in time. It may hold a newer state than the others.
var ErrNoResponse = errors.New("the destination does not respond")

// Search queries several destinations concurrently, so that an unresponsive one cannot block the others.
type Search struct {
	// Timeout is how long to wait for the remaining archive destinations once one of them has found what the
	// caller is looking for.
	Timeout time.Duration
	// OnWait, if set, is called for each destination that has not responded after [NoticeAfter].
	OnWait func(url string)
	// OnTimeout, if set, is called for each destination that has not responded when Timeout expires.
	OnTimeout func(url string)
}

// Newest searches several archive destinations for the named database, and returns the newest state that can be
// restored for target. States are ranked by [Head.Compare]. On a tie, the destination listed first wins.
//
// If some destinations fail or time out, their errors are returned in the slice. If all of them do, their
// errors are returned in err instead. [Point.RequireCurrent] reports whether a failure may hide a newer state.
func (s Search) Newest(ctx context.Context, places []Destination, name string,
	target Target) (best *Point, rest []error, err error) {
	if len(places) == 1 && s.OnWait == nil {
		if best, err = places[0].find(ctx, name, target); err == nil {
			best.target = target
		}
		return best, nil, err
	}
	results := gather(ctx, s, places, func(ctx context.Context, p Destination) (*Point, bool, error) {
		point, err := p.find(ctx, name, target)
		return point, err == nil, err
	})
	if after := dropDeleted(results); after.Compare(target.After) > 0 {
		target.After = after
	}
	var found []*Point
	for i, r := range results {
		switch {
		case r.err != nil && len(places) == 1:
			return nil, nil, r.err
		case r.err != nil:
			rest = append(rest, fmt.Errorf("%s: %w", places[i].URL, r.err))
		default:
			r.value.target, r.value.search, r.value.others = target, s, slices.Delete(slices.Clone(places), i, i+1)
			found = append(found, r.value)
		}
	}
	if len(found) == 0 {
		return nil, nil, errors.Join(rest...)
	}
	slices.SortStableFunc(found, func(a, b *Point) int { return b.head(target).Compare(a.head(target)) })
	if len(found) > 1 {
		found[0].spare = found[1]
	}
	for _, p := range found {
		p.unreadable = firstInconclusive(rest)
	}
	found[0].doubtIfBehind(rest)
	return found[0], rest, nil
}

// Query calls the query callback concurrently for each archive destination in places. It returns the values and
// errors in the same order as the destinations. Once a callback returns found == true, the others have
// s.Timeout to finish. Those that do not finish get the error [ErrNoResponse].
func Query[T any](ctx context.Context, s Search, places []Destination,
	query func(context.Context, Destination) (value T, found bool, err error)) (values []T, errs []error) {
	for _, r := range gather(ctx, s, places, query) {
		values, errs = append(values, r.value), append(errs, r.err)
	}
	return values, errs
}

// response is the result of querying one destination.
type response[T any] struct {
	index int
	value T
	found bool
	err   error
}

// gather queries all archive destinations concurrently and returns their responses in the same order. Once a
// query returns found == true, gather waits at most s.Timeout for the others.
func gather[T any](ctx context.Context, s Search, places []Destination,
	query func(context.Context, Destination) (value T, found bool, err error)) []response[T] {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	responses := make(chan response[T], len(places)) // buffered, so that an abandoned query can still exit
	all, pending := make([]response[T], len(places)), map[int]bool{}
	for i, p := range places {
		pending[i] = true
		go func() {
			value, found, err := query(ctx, p)
			responses <- response[T]{i, value, found, err}
		}()
	}
	report := func(to func(url string)) {
		for i, p := range places {
			if pending[i] && to != nil {
				to(p.URL)
			}
		}
	}
	fail := func(why error) []response[T] {
		for i := range pending {
			all[i].err = why
		}
		return all
	}
	var late <-chan time.Time
	for notice := time.After(NoticeAfter); len(pending) > 0; {
		select {
		case r := <-responses:
			delete(pending, r.index)
			if all[r.index] = r; r.found && late == nil {
				late = time.After(s.Timeout)
			}
		case <-notice:
			report(s.OnWait)
		case <-late:
			report(s.OnTimeout)
			return fail(ErrNoResponse)
		case <-ctx.Done():
			return fail(ctx.Err())
		}
	}
	return all
}

func (p Destination) find(ctx context.Context, name string, target Target) (*Point, error) {
	st, err := p.Open(ctx)
	if err != nil {
		return nil, err
	}
	point, err := Find(ctx, st, name, target)
	if errors.Is(err, ErrNoDatabase) && mayBeUnmounted(ctx, st) {
		err = fmt.Errorf("%w; %w", err, store.ErrNotMounted)
	}
	return point, err
}

// DatabasesIn calls [Search.Databases] with the timeout [Patience].
func DatabasesIn(ctx context.Context, places []Destination) (names []string, err error) {
	return Search{Timeout: Patience}.Databases(ctx, places)
}

// Databases returns the sorted names of the databases in any of the destinations. It returns an error only if
// it found no database and at least one destination could not be read.
func (s Search) Databases(ctx context.Context, places []Destination) (names []string, err error) {
	var errs []error
	for _, r := range gather(ctx, s, places, func(ctx context.Context, p Destination) ([]string, bool, error) {
		in, err := p.databases(ctx)
		return in, len(in) > 0, err
	}) {
		if r.err != nil {
			errs = append(errs, r.err)
		}
		names = append(names, r.value...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) == 0 && len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return names, nil
}

func (p Destination) databases(ctx context.Context) ([]string, error) {
	st, err := p.Open(ctx)
	if err != nil {
		return nil, err
	}
	return Databases(ctx, st)
}
