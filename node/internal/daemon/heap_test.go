package daemon

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

var heapProfiles = flag.String("heap.profiles", "", "directory for the heap profiles of TestMemoryLevelsOff")

// Three nodes have a switchover, a signup and a deletion every 30 s. Their heap may grow only by histories and tombstones.
func TestMemoryLevelsOff(t *testing.T) {
	testenv.Extended(t, "runs a cluster through many switchovers")
	// As a subtest, it shares the heap with no parallel test.
	virtualtest.RunSub(t, "alone", func(t *testing.T) {
		dir := virtualtest.TempDir(t)
		var hosts []*tenantHost
		for i := range 3 {
			h := newTenantHost(t, dir, fmt.Sprint("n", i+1))
			h.cfg.ArchivePolicy = policy.Policy{Retention: time.Minute, Grace: time.Second}
			h.cfg.Proxies = []proxy.Route{{Listen: "127.0.0.1:0", Target: "127.0.0.1:1"}}
			if i == 0 {
				h.start().create("stays", 4096, 1)
			} else {
				h.cfg.Token = hosts[0].token()
				h.cfg.Peers = []string{hosts[0].peer()}
				h.start().awaitRows("stays", "1")
			}
			hosts = append(hosts, h)
		}
		period := testenv.ByTier(6, 6, 60)
		var samples, heap, goroutines []int
		for round := range 4 * period {
			primary, next, tenant := hosts[round%3], hosts[(round+1)%3], fmt.Sprint("tenant", round)
			primary.create(tenant, 4096, 1)
			time.Sleep(15 * time.Second)
			testenv.Must(t, primary.node.Load().cluster.Switchover(t.Context(), next.node.Load().cluster.Self()))
			time.Sleep(5 * time.Second)
			_, err := next.node.Load().registrar.Delete(t.Context(), tenant)
			testenv.Must(t, err)
			time.Sleep(10 * time.Second)
			samples = append(samples, liveHeapKiB(t, round+1))
			if (round+1)%period == 0 {
				// Raft's pools hold a varying number of connections, of 512 KiB each. A leak also raises the minimum.
				heap = append(heap, slices.Min(samples[len(samples)-period:]))
				goroutines = append(goroutines, runtime.NumGoroutine())
			}
		}
		t.Logf("after each %d switchovers: %v KiB of heap, %v goroutines", period, heap, goroutines)
		// Each round adds a tombstone, and events to the nodes' event logs, which do not reach their limit in this test.
		const noiseKiB, tombstoneKiB, eventsKiB = 1024, 8, 8
		const roundKiB = tombstoneKiB + eventsKiB
		if grown, most := heap[3]-heap[1], noiseKiB+2*period*roundKiB; grown > most {
			t.Errorf("the heap grew by %d KiB in the second half, want at most %d", grown, most)
		}
		if grown := goroutines[3] - goroutines[1]; grown >= 2*period {
			t.Errorf("%d switchovers added %d goroutines, want fewer than one each", 2*period, grown)
		}
	})
}

func liveHeapKiB(t *testing.T, round int) int {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	if *heapProfiles != "" {
		f, err := os.Create(fmt.Sprintf("%s/heap-%d.pprof", *heapProfiles, round))
		testenv.Must(t, err)
		defer f.Close()
		testenv.Must(t, pprof.WriteHeapProfile(f))
	}
	return int(m.HeapAlloc >> 10)
}
