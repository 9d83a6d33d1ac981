package sqlitedb

/*
#include <malloc.h>
static void trim(void) {
#ifdef __GLIBC__
	malloc_trim(0);
#endif
}
*/
import "C"

import (
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// These constants control when unused C and Go memory is returned to the operating system. The C library
// retains memory freed by SQLite in per-thread arenas. Without trimming, those arenas make up more than half of
// the node's memory use after 1,000 databases have been opened.
const (
	trimAfter     = 100 // number of closed connections after which unused memory is returned to the OS
	trimPause     = 5 * time.Second
	maxTrimDelays = 11 // further pauses, so that a busy node still trims once a minute
	// collections is the number of garbage collections that are run to return memory to the operating system.
	// Opening a database grows a goroutine's stack. Several collections are needed to shrink it again, because
	// each one at most halves a stack.
	collections = 3
)

var closedConns atomic.Int64 // connections closed since memory was last returned to the OS

// connClosed counts a closed connection. When the count reaches trimAfter, it schedules the return of
// unused memory to the operating system.
func connClosed() {
	// In virtual time, many nodes share the process, and would collect its whole heap several times a second.
	if !vtime.Active() && closedConns.Add(1) == trimAfter {
		time.AfterFunc(trimPause, func() {
			// While databases are still being opened, the memory would be needed again immediately.
			for seen, i := int64(trimAfter), 0; closedConns.Load()-seen >= trimAfter && i < maxTrimDelays; i++ {
				seen = closedConns.Load()
				time.Sleep(trimPause)
			}
			closedConns.Store(0)
			C.trim()
			for range collections {
				debug.FreeOSMemory()
			}
		})
	}
}
