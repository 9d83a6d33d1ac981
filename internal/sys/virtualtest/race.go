//go:build race

package virtualtest

import "runtime"

// All timers of a synctest bubble share one context of the race detector, which crashes with "ThreadSanitizer: CHECK
// failed" if two threads run such timers at the same time (https://go.dev/issue/78156). It still detects races on one
// processor, because it checks synchronization, not overlap.
func init() { runtime.GOMAXPROCS(1) }
