package sqlitedb_test

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// useStack uses about kb KiB of stack.
func useStack(kb int) byte {
	var page [1024]byte
	page[kb%len(page)] = byte(kb)
	if kb > 0 {
		page[0] = useStack(kb - 1)
	}
	return page[kb%len(page)] + page[0]
}

// Apart runs a function on a separate goroutine, so the caller's stack stays small even if the function needs a
// large one.
func TestApart(t *testing.T) {
	// The test starts 100 goroutines. Each makes a call that uses 200 KiB of stack, and may keep at most 32 KiB
	// afterwards.
	const many, need, most = 100, 200, 32
	stacks := func() int {
		var s runtime.MemStats
		runtime.GC() // also frees the stacks of finished goroutines
		runtime.ReadMemStats(&s)
		return int(s.StackInuse)
	}
	before := stacks()
	var did, all sync.WaitGroup
	var sum atomic.Uint64 // keeps the compiler from removing the work
	end := make(chan struct{})
	did.Add(many)
	for range many {
		all.Go(func() {
			done := false
			sqlitedb.Apart(func() {
				sum.Add(uint64(useStack(need)))
				done = true
			})
			if !done {
				t.Error("returned before it was done")
			}
			did.Done()
			<-end
		})
	}
	did.Wait()
	if kb := (stacks() - before) / many >> 10; kb > most {
		t.Errorf("%d KB of stack for each, want at most %d", kb, most)
	}
	close(end)
	all.Wait()
}
