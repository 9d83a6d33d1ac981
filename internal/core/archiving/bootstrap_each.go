package archiving

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

const (
	// A recovery works on restoreSlots small databases at a time, because their time is the store's latency. A larger
	// database takes one slot per slotBytes, so that concurrency does not multiply its memory and temporary files.
	restoreSlots = 32
	slotBytes    = 128 << 10

	recoveryProgressInterval = 5 * time.Second
)

// recoverEach calls do concurrently with the index of each database, given their download sizes, and logs the progress
// of that step. After an error it lets the running calls finish.
func recoverEach(ctx context.Context, logger *slog.Logger, step string, sizes []int64, do func(i int) error) error {
	group, failed := errgroup.WithContext(ctx)
	slots := semaphore.NewWeighted(restoreSlots)
	var mu sync.Mutex
	done, logged := 0, time.Now()
	for i, size := range sizes {
		n := min(1+size/slotBytes, restoreSlots)
		if slots.Acquire(failed, n) != nil {
			break
		}
		group.Go(func() error {
			if err := do(i); err != nil {
				return err // The slots stay taken, so that no other database starts in them.
			}
			slots.Release(n)
			mu.Lock()
			defer mu.Unlock()
			if done++; time.Since(logged) >= recoveryProgressInterval {
				logger.Info(step, "done", done, "databases", len(sizes))
				logged = time.Now()
			}
			return nil
		})
	}
	return cmp.Or(group.Wait(), ctx.Err())
}
