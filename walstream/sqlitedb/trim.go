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
)

// The C library retains memory freed by SQLite in per-thread arenas. After 1,000 databases have been
// opened, that memory exceeds all of the node's other memory. So once many connections have closed, we
// trim: we return the unused C and Go memory to the operating system.
const (
	trimAfter = 100 // closed connections that trigger a trim
	trimPause = 5 * time.Second
	// Opening a database grows the goroutine's stack. Each garbage collection only halves a stack that is less
	// than a quarter full, so run several.
	collections = 3
)

var closedConns atomic.Int64 // connections closed since the last trim

// connClosed counts a closed connection and schedules a trim when the count reaches trimAfter.
func connClosed() {
	if closedConns.Add(1) == trimAfter {
		time.AfterFunc(trimPause, func() {
			closedConns.Store(0)
			C.trim()
			for range collections {
				debug.FreeOSMemory()
			}
		})
	}
}
