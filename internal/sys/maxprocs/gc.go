package maxprocs

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// A burst is a period of frequent garbage collections on a small heap. It starts with two collections
	// within burstGap. It ends after calmGap without a collection, or when the live heap exceeds maxSmallHeap.
	burstGap = 100 * time.Millisecond
	calmGap  = 3 * time.Second
	// burstPercent replaces Go's default GC percentage during a burst of frequent garbage collections.
	burstPercent   = 300
	defaultPercent = 100
	// maxSmallHeap is the largest live heap for which PaceGC trades memory for fewer collections. A larger heap
	// would need too much extra memory, and is collected rarely enough.
	maxSmallHeap = 12 << 20
)

// PaceGC reduces the cost of garbage collection under load, until ctx is canceled. A busy process with a small
// heap collects many times per second. When PaceGC detects such a burst, it lets the heap grow further between
// collections. It also calls [Boost], so that the process can use all processors right away. After the burst,
// it returns the extra memory to the operating system.
//
// It returns immediately if GOGC is set in the environment. A program should call it only once, and a library
// not at all.
func PaceGC(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	defer debug.SetGCPercent(defaultPercent)
	var last time.Time
	// calm fires when a burst of frequent garbage collections is over. It is nil outside a burst.
	var calm <-chan time.Time
	for collected := nextGC(); ; {
		select {
		case <-ctx.Done():
			return
		case <-calm:
			calm = nil
			debug.SetGCPercent(defaultPercent)
			debug.FreeOSMemory()
		case <-collected:
			collected = nextGC()
			small, bursting := liveHeap() <= maxSmallHeap, calm != nil
			switch {
			case small && bursting:
				calm = time.After(calmGap)
			case small && time.Since(last) < burstGap:
				calm = time.After(calmGap)
				debug.SetGCPercent(burstPercent)
				Boost()
			case bursting:
				calm = nil
				debug.SetGCPercent(defaultPercent)
			}
			last = time.Now()
		}
	}
}

// nextGC returns a channel that is closed after a future garbage collection, normally the next one.
func nextGC() <-chan struct{} {
	collected := make(chan struct{})
	// Detect a collection by attaching a cleanup to an unreachable object. The object holds a pointer, because
	// Go may delay freeing tiny pointer-free objects.
	runtime.AddCleanup(new(*byte), func(c chan struct{}) { close(c) }, collected)
	return collected
}

// liveHeap returns the number of bytes that the latest garbage collection found reachable.
func liveHeap() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
