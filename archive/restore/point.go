package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// Point is a restore point of a database in one archive destination.
type Point struct {
	Store    store.Store
	Plan     *Plan
	Position walstream.Position
	Time     time.Time // commit time at Position

	target Target
	search Search        // the search across archive destinations that found this restore point
	others []Destination // the other archive destinations, to try if reading from Store fails
	// spare is the runner-up: the newest restore point that was found in a different archive destination. It
	// may be nil.
	spare *Point
	// unreadable is the failure of another destination that may have a newer state, or nil.
	unreadable error
}

// Point.Use calls read(p) to download the restore point p.
//
// If the archive is damaged or unreadable, Use calls the function again with the newest restore point from the
// other archive destinations. Before that, it passes the error to onFallback. If no other destination has a
// restore point, Use returns the error.
//
// Use also abandons a stalled download if another destination is known to have a restore point. It may return
// to the stalled destination later.
//
// A caller that must not continue with an older state calls [Point.RequireCurrent] in read.
func (p *Point) Use(ctx context.Context, onFallback func(why error), read func(*Point) error) error {
	for {
		err := read(p.withStallLimit())
		unserved := errors.Is(err, ErrDamaged) || errors.Is(err, ErrMissing) || errors.Is(err, ErrReadFailed)
		if !unserved || len(p.others) == 0 || ctx.Err() != nil {
			return err
		}
		next, rest := p.spare, []error(nil)
		if !errors.Is(err, errStalled) {
			var none error
			if next, rest, none = p.search.Newest(ctx, p.others, p.Plan.Database, p.target); none != nil {
				return errors.Join(err, none)
			}
		}
		if p.newerThan(next) {
			err = fmt.Errorf("%w; it has transaction %d, but %s only has transaction %d", err, p.Position.TXID,
				next.Store.URL(), next.Position.TXID)
			next.doubt(fmt.Sprintf("%s: %v", p.Store.URL(), err))
			next.Plan.noteOmitted(p.Time)
			if !conclusive(err) {
				next.unreadable = fmt.Errorf("%s: %w", p.Store.URL(), err)
			}
		}
		for _, why := range append([]error{fmt.Errorf("%s: %w", p.Store.URL(), err)}, rest...) {
			onFallback(why)
		}
		p = next
	}
}

// newerThan reports whether p is a newer database state than the other restore point, as defined by
// [Head.Compare]. Both points must come from a search for the same restore [Target].
func (p *Point) newerThan(other *Point) bool {
	return p.head(p.target).Compare(other.head(p.target)) > 0
}

// withStallLimit returns a copy of restore point p whose downloads time out if they stall. The caller can then
// fall back to p.spare, a restore point in another archive destination. If there is no fallback, the method
// returns p itself.
//
// Falling back to an older restore point would lose commits, so the timeout is extended in that case.
func (p *Point) withStallLimit() *Point {
	if p.spare == nil {
		return p
	}
	point, plan := *p, *p.Plan
	point.Plan, plan.stallLimit = &plan, ShortPatience
	if p.newerThan(p.spare) {
		plan.stallLimit = 3 * max(ShortPatience, p.search.Timeout)
	}
	return &point
}

// Find returns the restore point for a target, as planned by [Source.Plan].
func Find(ctx context.Context, st store.Store, name string, target Target) (*Point, error) {
	plan, err := NewSource(st, name).Plan(ctx, target)
	if err != nil {
		return nil, err
	}
	last := plan.Steps[len(plan.Steps)-1]
	o, err := st.Stat(ctx, last.Key())
	if err != nil {
		return nil, fmt.Errorf("inspect %s: %w", last.Key(), err)
	}
	// If the object was copied without its metadata, the database checksum is not recorded. Compute it by
	// running a restore whose output is discarded.
	if layout.Lost(o.Meta) {
		r, err := Write(ctx, st, plan, discardWriter{}, Options{})
		if err != nil {
			return nil, err
		}
		return &Point{Store: st, Plan: plan, Position: r.Position, Time: r.Time}, nil
	}
	contents, err := layout.ParseContents(o.Meta)
	if err != nil {
		return nil, fmt.Errorf("inspect %s: %w", last.Key(), err)
	}
	position := walstream.Position{Epoch: contents.Epoch, TXID: plan.TXID, Checksum: contents.Post}
	return &Point{Store: st, Plan: plan, Position: position, Time: contents.Time}, nil
}

// discardWriter is an [io.WriterAt] that discards all data.
type discardWriter struct{}

func (discardWriter) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

// Write restores the database to w. It returns a header that describes the restored state, and the checksums of
// the pages. The mark argument is stored in byte 18 of the file, SQLite's write version, and can make the file
// read-only. A mark of 0 keeps the archived value.
func (p *Point) Write(ctx context.Context, w io.WriterAt, mark byte,
	progress func(Progress)) (*walstream.Header, *PageSums, error) {
	sums := &PageSums{}
	r, err := Write(ctx, p.Store, p.Plan, w, Options{Mark: mark, Sums: sums.Set, Progress: progress})
	if err != nil {
		return nil, nil, err
	}
	if r.Position != p.Position {
		return nil, nil, fmt.Errorf("restore %s: %w: position is %s, expected %s", p.Plan.Database, ErrDamaged,
			r.Position, p.Position)
	}
	return &walstream.Header{
		Database: p.Plan.Database, Kind: walstream.KindBase, Time: r.Time, PageSize: r.PageSize, PageCount: r.Pages,
		Post: r.Position,
	}, sums, nil
}

// PageSums collects page checksums that arrive in any order.
type PageSums struct {
	mu   sync.Mutex
	sums []walstream.Checksum // sums[i] belongs to page i+1; guarded by mu
}

// Set records the checksum of a page. It can be used as Sums in [Options].
func (p *PageSums) Set(no uint32, sum walstream.Checksum) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if short := int(no) - len(p.sums); short > 0 {
		p.sums = append(p.sums, make([]walstream.Checksum, short)...)
	}
	p.sums[no-1] = sum
}

// Differ returns the numbers of the pages whose checksums in p and in table are different, in ascending order.
// It ignores pages beyond the last one in p.
func (p *PageSums) Differ(table *pagesum.Table) (pages []uint32) {
	for i, sum := range p.sums {
		if no := uint32(i + 1); sum != table.Get(no) {
			pages = append(pages, no)
		}
	}
	return pages
}

// Into replaces the contents of table with the collected checksums.
func (p *PageSums) Into(table *pagesum.Table) {
	table.Reset()
	for i, sum := range p.sums {
		if sum != 0 {
			table.Set(uint32(i+1), sum)
		}
	}
}
