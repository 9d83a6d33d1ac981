package dbfile

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/lsnode/lsnode/walstream"
)

// Concurrent writers share calls to a flush function that returns the newest commit's position. No writer may
// get a position older than its own commit.
func TestSharedFlushIncludesOwnCommit(t *testing.T) {
	var (
		s       = newFlushGroup()
		last    atomic.Uint64
		writers sync.WaitGroup
	)
	flush := func(context.Context) (walstream.Position, error) {
		defer runtime.Gosched() // Other writers commit while the flush is running.
		return walstream.Position{TXID: walstream.TXID(last.Load())}, nil
	}
	for range 8 {
		writers.Go(func() {
			for range 200 {
				own := last.Add(1)
				if pos, err := shareFlush(t.Context(), &s, flush); err != nil || uint64(pos.TXID) < own {
					t.Errorf("commit %d: got %v, %v", own, pos, err)
					return
				}
			}
		})
	}
	writers.Wait()
}

// A flush that blocks does not hold up later callers, and its cancellation does not fail the callers that share
// it.
func TestSharedFlushIsolatesCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group := newFlushGroup()
		stuck, cancel := context.WithCancel(t.Context())
		defer cancel()
		canceled, cancelNow := context.WithCancel(t.Context())
		cancelNow()
		flush := func(ctx context.Context) (walstream.Position, error) {
			if ctx == stuck {
				<-ctx.Done()
			}
			return walstream.Position{TXID: 1}, ctx.Err()
		}
		for _, ctx := range []context.Context{stuck, canceled} {
			go shareFlush(ctx, &group, flush)
			synctest.Wait()
		}
		if pos, err := shareFlush(t.Context(), &group, flush); err != nil || pos.TXID != 1 {
			t.Errorf("got %v, %v", pos, err)
		}
	})
}
