package restore

import (
	"context"
	"sync"

	"github.com/lsnode/lsnode/archive/store"
)

// prefetcher opens the objects of a restore concurrently and ahead of use, newest first. To bound memory use,
// it pauses while the caller has too many objects left to process.
type prefetcher struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
	ready  chan (<-chan fetched) // One result channel per object, newest object first.
	slots  chan struct{}
}

type fetched struct {
	o   *opened
	err error
}

// newPrefetcher starts downloading the given objects in the background, newest first. To limit memory use, it
// pauses when it holds 2*n objects that the caller has not finished with. The caller must call stop.
func newPrefetcher(ctx context.Context, st store.Store, steps []Step, n int) *prefetcher {
	ctx, cancel := context.WithCancel(ctx)
	a := &prefetcher{cancel: cancel, ready: make(chan (<-chan fetched), n), slots: make(chan struct{}, 2*n)}
	a.wg.Go(func() {
		defer close(a.ready)
		for i := len(steps) - 1; i >= 0; i-- {
			select {
			case a.slots <- struct{}{}:
			case <-ctx.Done():
				return
			}
			one := make(chan fetched, 1)
			a.wg.Go(func() {
				o, err := open(ctx, st, steps[i], chunkSize)
				one <- fetched{o, err}
			})
			select {
			case a.ready <- one:
			case <-ctx.Done():
				return
			}
		}
	})
	return a
}

// next returns the next object and a function to call when its content is no longer needed.
func (a *prefetcher) next() (*opened, func(), error) {
	one, ok := <-a.ready
	if !ok {
		return nil, nil, context.Canceled
	}
	f := <-one
	return f.o, func() { <-a.slots }, f.err
}

// stop cancels the prefetcher and waits for its goroutines.
func (a *prefetcher) stop() {
	a.cancel()
	a.wg.Wait()
}
