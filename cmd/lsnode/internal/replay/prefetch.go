package replay

import (
	"bytes"
	"context"
	"io"
	"iter"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/lsnode/lsnode/archive/store"
)

// A replay reads thousands of small objects, so the store's latency matters more than its bandwidth.
const (
	prefetchObjects = 48
	prefetchBytes   = 32 << 20 // a larger object is streamed when its turn comes
)

// download is an object that has been fetched ahead of its use, unless it is too large.
type download struct {
	step
	done   chan struct{}
	data   []byte
	object store.Object
	err    error
}

// prefetch yields the downloads of the given objects in order.
func prefetch(ctx context.Context, st store.Store, steps []step) iter.Seq[*download] {
	return func(yield func(*download) bool) {
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		budget := semaphore.NewWeighted(prefetchBytes)
		var queue []*download
		for next := 0; next < len(steps) || len(queue) > 0; queue = queue[1:] {
			for ; next < len(steps) && len(queue) < prefetchObjects && budget.TryAcquire(steps[next].buffered()); next++ {
				d := &download{step: steps[next], done: make(chan struct{})}
				queue = append(queue, d)
				wg.Go(func() { d.fetch(ctx, st) })
			}
			d := queue[0]
			<-d.done
			if !yield(d) {
				return
			}
			d.data = nil
			budget.Release(d.buffered())
		}
	}
}

// buffered returns how many of the object's bytes are prefetched: all or none.
func (s step) buffered() int64 {
	if s.Size > prefetchBytes {
		return 0
	}
	return s.Size
}

func (d *download) fetch(ctx context.Context, st store.Store) {
	defer close(d.done)
	if d.buffered() == 0 {
		return
	}
	var body io.ReadCloser
	if body, d.object, d.err = st.Get(ctx, d.Key(), 0, -1); d.err == nil {
		defer body.Close()
		d.data = make([]byte, d.Size)
		_, d.err = io.ReadFull(body, d.data)
	}
}

// open returns the object's content.
func (d *download) open(ctx context.Context, st store.Store) (io.ReadCloser, store.Object, error) {
	if d.buffered() == 0 {
		return st.Get(ctx, d.Key(), 0, -1)
	}
	return io.NopCloser(bytes.NewReader(d.data)), d.object, d.err
}
