package fanout

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/walstream"
)

// Place is one place to which a term is archived.
type Place struct {
	URL string
	*archiver.Archiver
}

// Archiver archives the databases of a node during one term, to all of its places. It is safe for
// concurrent use.
type Archiver struct{ places []Place }

// New returns an archiver of one place or more.
func New(places ...Place) *Archiver { return &Archiver{places} }

// Run archives until ctx ends. It returns with nothing under way.
func (a *Archiver) Run(ctx context.Context) error {
	ended := make(chan error, len(a.places))
	for _, p := range a.places {
		go func() { ended <- p.Run(ctx) }()
	}
	var errs []error
	for range a.places {
		errs = append(errs, <-ended)
	}
	return errors.Join(errs...)
}

// Database is one database's part in it.
type Database []*archiver.Database

// Database takes a database in, or returns it if it was.
func (a *Archiver) Database(name string) (d Database) {
	for _, p := range a.places {
		d = append(d, p.Database(name))
	}
	return d
}

// Touch says that a transaction of that many bytes was logged. It costs next to nothing and never
// blocks for long. Of a nil database it does nothing.
func (d Database) Touch(bytes int64) {
	for _, in := range d {
		in.Touch(bytes)
	}
}

// Forget lets a database go that is replicated no more. Of a nil archiver it does nothing.
func (a *Archiver) Forget(name string) {
	if a == nil {
		return
	}
	for _, p := range a.places {
		p.Forget(name)
	}
}

// SetPolicy is [archiver.Archiver.SetPolicy] of each place.
func (a *Archiver) SetPolicy(policy archiver.Policy) error {
	for _, p := range a.places { // one refuses what all refuse
		if err := p.SetPolicy(policy); err != nil {
			return err
		}
	}
	return nil
}

// Status returns how the archive of a database stands in each place, in their order.
func (a *Archiver) Status(name string) (all []archiver.Status) {
	for _, p := range a.places {
		all = append(all, p.Status(name))
	}
	return all
}

// Keep makes the last transaction that is logged a point to which the archive can be restored. A place
// that is behind by more than one such point has the last one only; one of them has all, since
// [Archiver.Flush] comes before it.
func (a *Archiver) Keep(ctx context.Context, name string, txid walstream.TXID) error {
	for _, p := range a.places {
		if err := p.Keep(ctx, name, txid); err != nil {
			return err
		}
	}
	return nil
}

// Flush returns once one of the places has everything that was logged before the call. The others go
// on by themselves. Where none gets it, the error is that of all.
func (a *Archiver) Flush(ctx context.Context, name string) error {
	_, err := a.first(ctx, func(ctx context.Context, p Place) (walstream.Position, error) {
		return walstream.Position{}, p.Flush(ctx, name)
	})
	return err
}

// Snapshot writes the whole database now, to all places. It returns once one has it: which, and where
// the database stands there.
func (a *Archiver) Snapshot(ctx context.Context, name string) (url string, pos walstream.Position, err error) {
	done, err := a.first(ctx, func(ctx context.Context, p Place) (walstream.Position, error) {
		return p.Snapshot(ctx, name)
	})
	return done.URL, done.pos, err
}

// outcome is what a place has made of a wish.
type outcome struct {
	Place
	pos walstream.Position
	err error
}

// in has all places do something and returns how it went as they are done with it.
func (a *Archiver) in(ctx context.Context, do func(context.Context, Place) (walstream.Position, error)) <-chan outcome {
	outcomes := make(chan outcome, len(a.places))
	var all sync.WaitGroup
	for _, p := range a.places {
		all.Go(func() {
			pos, err := do(ctx, p)
			if err != nil && len(a.places) > 1 {
				err = fmt.Errorf("%s: %w", p.URL, err)
			}
			outcomes <- outcome{p, pos, err}
		})
	}
	go func() {
		all.Wait()
		close(outcomes)
	}()
	return outcomes
}

// first returns the outcome of the place that succeeds first.
func (a *Archiver) first(ctx context.Context,
	do func(context.Context, Place) (walstream.Position, error)) (outcome, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var errs []error
	for o := range a.in(ctx, do) {
		if o.err == nil {
			return o, nil
		}
		errs = append(errs, o.err)
	}
	return outcome{}, errors.Join(errs...)
}

// FlushAll returns once all places have everything that was logged before the call, or have failed to
// take it. After rest has ended no other place is waited for than the first that gets it. lacking says
// of the others why they have not got it, err of all if none has.
func (a *Archiver) FlushAll(ctx, rest context.Context, name string) (lacking []error, err error) {
	return a.all(ctx, rest, func(ctx context.Context, p Place) (walstream.Position, error) {
		return walstream.Position{}, p.Flush(ctx, name)
	})
}

func (a *Archiver) all(ctx, rest context.Context,
	do func(context.Context, Place) (walstream.Position, error)) (lacking []error, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := false
	for o := range a.in(ctx, do) {
		if o.err != nil {
			lacking = append(lacking, o.err)
		} else if !done {
			done = true
			context.AfterFunc(rest, cancel)
		}
	}
	if !done {
		return nil, errors.Join(lacking...)
	}
	return lacking, nil
}

// Test restores the newest state of a database from each place, into nothing, and returns what that has
// proven of the place which is behind.
func (a *Archiver) Test(ctx context.Context, name string) (least archiver.Proof, err error) {
	var errs []error
	for i, p := range a.places { // each, also where one fails: the others matter all the more
		proof, err := p.Test(ctx, name)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", p.URL, err))
		}
		if i == 0 || proof.TXID < least.TXID {
			least = proof
		}
	}
	return least, errors.Join(errs...)
}
