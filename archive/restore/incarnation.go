package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/litestream03"
	"github.com/lsnode/lsnode/walstream"
)

// scope is the part of a database's archive that a read may use: one incarnation of the name.
type scope struct {
	layout.Incarnation
	mark layout.Mark // the newest mark of the name
}

// Index holds the entries of a database's directory.
type Index struct {
	Epochs       []walstream.Epoch // those that have a folder, as [Source.Epochs] returns them
	Marks        layout.Marks
	Abandonments []layout.Abandonment
}

// Index lists the database's directory. It takes one listing, unless the folders could be generations of
// Litestream 0.3, which it omits.
func (s *Source) Index(ctx context.Context) (index Index, err error) {
	for o, err := range s.store.List(ctx, s.database+"/", "", true) {
		if err != nil {
			return Index{}, fmt.Errorf("list epochs of %s: %w", s.database, err)
		}
		if m, ok := layout.ParseMark(o.Key); ok {
			m.Written = o.Modified
			index.Marks = append(index.Marks, m)
		} else if a, ok := layout.ParseAbandonment(o.Key); ok {
			index.Abandonments = append(index.Abandonments, a)
		} else if _, epoch, err := layout.ParseEpochFolder(o.Key); err == nil && strings.HasSuffix(o.Key, "/") {
			index.Epochs = append(index.Epochs, epoch)
		}
	}
	if s.database == litestream03.Directory {
		generations, err := litestream03.Generations(ctx, s.store)
		if err != nil {
			return Index{}, err
		}
		index.Epochs = slices.DeleteFunc(index.Epochs, func(e walstream.Epoch) bool { return slices.Contains(generations, e) })
	}
	return index, nil
}

// Marks returns the epochs and the marks of [Source.Index].
func (s *Source) Marks(ctx context.Context) (epochs []walstream.Epoch, marks layout.Marks, err error) {
	index, err := s.Index(ctx)
	return index.Epochs, index.Marks, err
}

// Incarnations returns a Source for each incarnation of the database's name that still has objects, oldest first.
// If the name was never deleted, or has no objects, the result is just s.
func (s *Source) Incarnations(ctx context.Context) (all []*Source, err error) {
	if s.database == "" {
		return []*Source{s}, nil
	}
	_, marks, err := s.Marks(ctx)
	if err != nil {
		return nil, err
	}
	if list := marks.Incarnations(); len(list) > 1 {
		for _, i := range list {
			one := &Source{store: s.store, database: s.database, id: i.ID()}
			// Any other error recurs when the caller uses the Source.
			if _, err := one.chain(ctx, 0); !errors.Is(err, ErrNoDatabase) {
				all = append(all, one)
			}
		}
	}
	if len(all) == 0 {
		all = append(all, s)
	}
	return all, nil
}

// scoped returns a copy of s whose folders show only the objects within the scope.
func (s *Source) scoped(to scope) *Source {
	c := *s
	c.scope = to
	return &c
}

// resolve returns s scoped to the incarnation that it selects, and the epochs whose folders that one may use.
func (s *Source) resolve(ctx context.Context) (*Source, []walstream.Epoch, error) {
	epochs, marks, err := s.Marks(ctx)
	if err != nil {
		return nil, nil, err
	}
	i, ok := selectIncarnation(marks, slices.Max(append(epochs, 0)), s.id, s.after)
	if !ok {
		return nil, nil, fmt.Errorf("%w: incarnation %d of %s at %s", ErrNoDatabase, s.id, s.database, s.store.URL())
	}
	epochs = slices.DeleteFunc(epochs, func(e walstream.Epoch) bool { return !i.Spans(e) })
	return s.scoped(scope{i, marks.Last()}), epochs, nil
}

// selectIncarnation implements [Target.Incarnation] and [Target.After]. newest is the newest epoch with a folder.
func selectIncarnation(marks layout.Marks, newest walstream.Epoch, id walstream.TXID,
	after walstream.Position) (layout.Incarnation, bool) {
	all := marks.Incarnations()
	if id != 0 {
		for _, i := range slices.Backward(all) {
			if i.ID() == id {
				return i, true
			}
		}
		return layout.Incarnation{}, false
	}
	i := all[len(all)-1]
	if len(all) > 1 && marks.Last().Kind == layout.Deleted && newest <= i.After.Epoch {
		i = all[len(all)-2]
	}
	if !i.Until.IsZero() && i.Until.Compare(after) <= 0 {
		i = all[len(all)-1]
	}
	if after.Compare(i.After) > 0 {
		i.After = after
	}
	return i, true
}

// reusedError is the failure of a restore from an incarnation that is not the first of its name.
type reusedError struct {
	error
	after walstream.Position
}

// Error adds how to reach the earlier incarnations, which the user may have meant.
func (e *reusedError) Error() string {
	if !errors.Is(e.error, ErrTooEarly) {
		return e.error.Error()
	}
	return fmt.Sprintf("%v; transactions up to %d belong to a deleted database of this name, "+
		"which lsnode restore --incarnation selects (see lsnode archive list)", e.error, e.after.TXID)
}

// Unwrap returns the cause.
func (e *reusedError) Unwrap() error { return e.error }

// explain wraps the failure of a restore within the scope in a [reusedError], if that applies.
func (s scope) explain(err error) error {
	if err == nil || s.After.IsZero() {
		return err
	}
	return &reusedError{err, s.After}
}

// Incarnation returns the incarnation of the database's name that the plan restores.
func (p *Plan) Incarnation() layout.Incarnation {
	if len(p.chain) == 0 {
		return layout.Incarnation{}
	}
	return p.chain[0].scope.Incarnation
}

// dropDeleted turns the responses of outdated destinations into errors, if another destination shows that their
// restore points belong to an earlier incarnation. It returns where the newest known incarnation starts.
func dropDeleted(results []response[*Point]) (after walstream.Position) {
	for _, r := range results {
		var own walstream.Position
		if reused, ok := errors.AsType[*reusedError](r.err); ok {
			own = reused.after
		} else if r.err == nil {
			own = r.value.Plan.Incarnation().After
		}
		if own.Compare(after) > 0 {
			after = own
		}
	}
	for i, r := range results {
		if r.err == nil && !after.IsZero() && r.value.Position.Compare(after) <= 0 {
			results[i].err = fmt.Errorf("%w: it only has a deleted database of this name", ErrNoDatabase)
		}
	}
	return after
}
