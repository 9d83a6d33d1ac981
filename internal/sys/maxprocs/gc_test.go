package maxprocs

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// PaceGC raises the GC percentage (GOGC) when garbage collections become frequent. It restores the default when
// the heap grows large or the collections stop.
func TestPaceGC(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(debug.SetGCPercent(defaultPercent))
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { PaceGC(ctx) })
	defer wg.Wait()
	defer stop()
	until := func(want uint64, step func()) {
		t.Helper()
		percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		for limit := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) {
			if metrics.Read(percent); percent[0].Value.Uint64() == want {
				return
			}
			if time.Now().After(limit) {
				t.Fatalf("the GC percentage is %d, want %d", percent[0].Value.Uint64(), want)
			}
			step()
		}
	}
	until(burstPercent, runtime.GC)
	large := make([]byte, 2*maxSmallHeap)
	until(defaultPercent, runtime.GC)
	runtime.KeepAlive(large)
	until(burstPercent, runtime.GC)
	until(defaultPercent, func() {})
}
