package dbfile

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/walstream"
)

// Concurrent writers share calls to a flush function that returns the newest commit's position. No writer may
// get a position older than its own commit.
func TestSharedFlushIncludesOwnCommit(t *testing.T) {
	var (
		s       sharedFlush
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
				if pos, err := s.do(t.Context(), flush); err != nil || uint64(pos.TXID) < own {
					t.Errorf("commit %d: got %v, %v", own, pos, err)
					return
				}
			}
		})
	}
	writers.Wait()
}
