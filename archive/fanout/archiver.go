package fanout

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/walstream"
)

// Destination is the archiver for one destination during a term.
type Destination struct {
	URL string
	*archiver.Archiver
}

// Archiver archives a node's databases to all destinations during one term. It is safe for concurrent use.
type Archiver struct{ destinations []Destination }

// New returns an Archiver for one or more destinations.
func New(destinations ...Destination) *Archiver { return &Archiver{destinations} }

// Run archives until ctx is done. It returns after all destinations' archivers have stopped.
func (a *Archiver) Run(ctx context.Context) error {
	ended := make(chan error, len(a.destinations))
	for _, p := range a.destinations {
		go func() { ended <- p.Run(ctx) }()
	}
	var errs []error
	for range a.destinations {
		errs = append(errs, <-ended)
	}
	return errors.Join(errs...)
}

// At returns the archiver of the destination with the given index, in configuration order.
func (a *Archiver) At(index int) *archiver.Archiver { return a.destinations[index].Archiver }

// Database holds one database's handle in each destination's archiver.
type Database []*archiver.Database

// Database returns the named database's handles, one from the archiver of each archive destination. It
// registers the database with those archivers if necessary.
func (a *Archiver) Database(name string) (d Database) {
	for _, p := range a.destinations {
		d = append(d, p.Database(name))
	}
	return d
}

// Touch notifies the archivers that a transaction of the given size was logged. It is cheap and never
// blocks for long. It does nothing if d is nil.
func (d Database) Touch(bytes int64) {
	for _, in := range d {
		in.Touch(bytes)
	}
}

// Forget stops archiving a database that is no longer replicated. It does nothing if a is nil.
func (a *Archiver) Forget(name string) {
	if a == nil {
		return
	}
	for _, p := range a.destinations {
		p.Forget(name)
	}
}

// ReviewAbandoned calls [archiver.Archiver.ReviewAbandoned] for all destinations. It does nothing if a is nil.
func (a *Archiver) ReviewAbandoned(ctx context.Context, name string) {
	if a == nil {
		return
	}
	var reviews sync.WaitGroup
	for _, p := range a.destinations {
		reviews.Go(func() { p.ReviewAbandoned(ctx, name) })
	}
	reviews.Wait()
}

// Status returns the status of a database at each destination, in configuration order.
func (a *Archiver) Status(name string) (all []archiver.Status) {
	for _, p := range a.destinations {
		all = append(all, p.Status(name))
	}
	return all
}

// PinRestorePoint asks every archive destination to make the database restorable to exactly txid, which must be
// the newest transaction in the log. It does not wait for txid to be uploaded.
//
// Until that upload, another call for the same database replaces the request. To avoid losing an earlier
// request, first call [Archiver.Flush], which waits for the upload to one destination.
func (a *Archiver) PinRestorePoint(ctx context.Context, name string, txid walstream.TXID) error {
	for _, p := range a.destinations {
		if err := p.Keep(ctx, name, txid); err != nil {
			return err
		}
	}
	return nil
}

// Flush blocks until one destination has everything that was logged before the call. The others continue in
// the background. If all fail, it returns their joined errors.
func (a *Archiver) Flush(ctx context.Context, name string) error {
	_, err := a.firstSuccess(ctx, func(ctx context.Context, p Destination) (walstream.Position, error) {
		return walstream.Position{}, p.Flush(ctx, name)
	})
	return err
}

// Mark calls [archiver.Archiver.Mark] for all destinations, and returns as soon as one succeeds.
func (a *Archiver) Mark(ctx context.Context, name string) error {
	_, err := a.firstSuccess(ctx, func(ctx context.Context, p Destination) (walstream.Position, error) {
		return walstream.Position{}, p.Mark(ctx, name)
	})
	return err
}

// FlushVerified calls [archiver.Archiver.FlushVerified] for all destinations, and returns as soon as one
// succeeds. If all fail, it returns their joined errors.
func (a *Archiver) FlushVerified(ctx context.Context, name string) error {
	_, err := a.firstSuccess(ctx, func(ctx context.Context, p Destination) (walstream.Position, error) {
		return walstream.Position{}, p.FlushVerified(ctx, name)
	})
	return err
}

// Snapshot starts a snapshot of the database at every destination. It returns the URL and the position of
// the first one that completes.
func (a *Archiver) Snapshot(ctx context.Context, name string) (url string, pos walstream.Position, err error) {
	done, err := a.firstSuccess(ctx, func(ctx context.Context, p Destination) (walstream.Position, error) {
		return p.Snapshot(ctx, name)
	})
	return done.URL, done.pos, err
}

// outcome is the result of an operation at one destination.
type outcome struct {
	Destination
	pos walstream.Position
	err error
}

// runAll calls the given function concurrently for each destination. The returned channel delivers the outcomes
// in order of completion and is then closed.
func (a *Archiver) runAll(ctx context.Context, do func(context.Context, Destination) (walstream.Position, error)) <-chan outcome {
	outcomes := make(chan outcome, len(a.destinations))
	var all sync.WaitGroup
	for _, p := range a.destinations {
		all.Go(func() {
			pos, err := do(ctx, p)
			if err != nil && len(a.destinations) > 1 {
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

// firstSuccess calls the given function concurrently for each destination. It returns the first successful
// outcome and cancels the other calls. If all fail, it returns their joined errors.
func (a *Archiver) firstSuccess(ctx context.Context,
	do func(context.Context, Destination) (walstream.Position, error)) (outcome, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var errs []error
	for o := range a.runAll(ctx, do) {
		if o.err == nil {
			return o, nil
		}
		errs = append(errs, o.err)
	}
	return outcome{}, errors.Join(errs...)
}

// FlushAll uploads a database's logged commits to every archive destination. Once one destination has
// succeeded, it waits for the others only until othersCtx is done.
//
// If any destination succeeded, err is nil and failures holds the errors of the others. Otherwise err joins all
// errors.
func (a *Archiver) FlushAll(ctx, othersCtx context.Context, name string) (failures []error, err error) {
	return a.awaitAll(ctx, othersCtx, func(ctx context.Context, p Destination) (walstream.Position, error) {
		return walstream.Position{}, p.Flush(ctx, name)
	})
}

func (a *Archiver) awaitAll(ctx, othersCtx context.Context,
	do func(context.Context, Destination) (walstream.Position, error)) (failures []error, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := false
	for o := range a.runAll(ctx, do) {
		if o.err != nil {
			failures = append(failures, o.err)
		} else if !done {
			done = true
			context.AfterFunc(othersCtx, cancel)
		}
	}
	if !done {
		return nil, errors.Join(failures...)
	}
	return failures, nil
}

// Test verifies a database's backup by restoring it from each archive destination. It returns the result of the
// destination that is furthest behind. If any restore fails, it returns a zero result and all the errors.
func (a *Archiver) Test(ctx context.Context, name string) (least archiver.Proof, err error) {
	var errs []error
	// Do not stop at the first failed test restore. If one destination is broken, it matters all the more
	// whether the others work.
	for i, p := range a.destinations {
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
