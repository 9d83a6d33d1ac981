// Package parts splits a large upload into parts that can be retried separately.
package parts

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/store"
)

const (
	// An upload holds maxConcurrent parts in memory, or as few as minConcurrent if they are larger than Roomy.
	maxConcurrent, minConcurrent = 4, 2
	// Roomy is the largest part size at which maxConcurrent parts fit in 128 MB.
	Roomy = 32_000_000
	// Parts exceed usualSize only if there would be too many.
	usualSize = 8 << 20
)

// Size returns the size of the parts of an object: maxSize or usualSize, whichever is less, unless the object would then
// have more than maxCount parts.
func Size(total, maxSize, maxCount int64) int64 {
	return max(min(maxSize, usualSize), (total+maxCount-1)/maxCount)
}

// Count returns the number of parts of the given size in an object.
func Count(total, size int64) int64 { return (total + size - 1) / size }

// Send calls send for each part of body, several at a time, and stops at the first error. It reads body once and in
// order, because a body that is generated on demand starts over at each step backward.
//
// Once a part is stored, Send waits for an outage to end, as [Outlast] does. That includes reads of body, which may
// download from the same store.
func Send(ctx context.Context, body store.Body, size int64, maxBackoff time.Duration,
	send func(ctx context.Context, i int, part store.Body) error) error {
	g, ctx := errgroup.WithContext(ctx)
	free := make(chan []byte, max(minConcurrent, min(maxConcurrent, maxConcurrent*Roomy/size)))
	for range cap(free) {
		free <- nil
	}
	var stored atomic.Bool
	outlast := func(step func() error) error {
		return Outlast(ctx, maxBackoff, func(err error) bool { return stored.Load() && IsOutage(err) }, step)
	}
	g.Go(func() error {
		for from := int64(0); from < body.Size(); from += size {
			buf := <-free
			if err := context.Cause(ctx); err != nil {
				return err
			}
			length := min(size, body.Size()-from)
			if buf == nil {
				buf = make([]byte, length)
			}
			err := outlast(func() error {
				_, err := io.ReadFull(io.NewSectionReader(body, from, length), buf[:length])
				return err
			})
			if err != nil {
				return fmt.Errorf("read upload body: %w", err)
			}
			g.Go(func() error {
				part := store.Bytes(buf[:length])
				err := outlast(func() error {
					err := send(ctx, int(from/size), part)
					if err != nil {
						buf = nil // the failed request may still be reading it
					}
					return err
				})
				if err == nil {
					stored.Store(true)
				}
				free <- buf
				return err
			})
		}
		return nil
	})
	return g.Wait()
}
