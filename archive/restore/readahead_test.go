package restore_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// The archive has 15 epochs, of which a restore needs the last 12. The manifest before those is broken.
func TestPlanReadsAheadOnlyAcrossRecoveries(t *testing.T) {
	for _, c := range []struct {
		name                 string
		step                 int
		unneeded             store.Fault
		roundTrips, requests int64
	}{
		{"failovers", 1, store.Fault{Err: store.ErrDenied}, 25, 25},
		{"recoveries after a failing folder", 1_000_000, store.Fault{Err: store.ErrDenied}, 5, 30},
		{"recoveries after a hanging folder", 1_000_000, store.Fault{Delay: time.Hour}, 5, 30},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var requests atomic.Int64
				st := store.NewMemory(func(store.Request) { requests.Add(1) })
				script := fmt.Sprintf("epoch %d\nsnapshot 1\n", c.step)
				for i := 2; i <= 15; i++ {
					script += fmt.Sprintf("epoch %d parent %d branch %d\nraw %d-%d\n", i*c.step, (i-1)*c.step, i-1, i, i)
					if i == 4 {
						script += "snapshot 4\n"
					}
				}
				archivetest.Build(t, st, "app", script)
				c.unneeded.Key = layout.EpochFolder("app", walstream.Epoch(3*c.step), false).Manifest()
				st.Inject(c.unneeded, store.Fault{Delay: time.Second})
				requests.Store(0)
				began := time.Now()
				plan, err := restore.NewSource(st, "app").Plan(t.Context(), restore.Target{})
				if err != nil {
					t.Fatal(err)
				}
				if len(plan.Steps) != 12 {
					t.Errorf("the plan has %d steps, want 12", len(plan.Steps))
				}
				if got := int64(time.Since(began) / time.Second); got > c.roundTrips {
					t.Errorf("%d round trips, want at most %d", got, c.roundTrips)
				}
				if got := requests.Load(); got > c.requests {
					t.Errorf("%d requests, want at most %d", got, c.requests)
				}
			})
		})
	}
}

// Each request takes a second. A walk with one request at a time needs 300 round trips for the first check, and 200 for the next.
func TestProveReadsALongChainConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := store.NewMemory(nil)
		script := "epoch 1\nsnapshot 1\n"
		for i := 2; i <= 100; i++ {
			script += fmt.Sprintf("epoch %d parent %d branch %d\nraw %d-%d\n", i, i-1, i-1, i, i)
		}
		archivetest.Build(t, st, "app", script)
		st.Inject(store.Fault{Delay: time.Second})
		var outline *restore.Outline
		var seen map[string]int64
		for _, roundTrips := range []int{50, 15} {
			began := time.Now()
			plan, nextOutline, good, err := restore.NewSource(st, "app").Prove(t.Context(), outline, seen)
			if err != nil {
				t.Fatal(err)
			}
			if got := int(time.Since(began) / time.Second); got > roundTrips || len(plan.Steps) != 100 {
				t.Errorf("%d round trips for %d steps, want at most %d for 100", got, len(plan.Steps), roundTrips)
			}
			outline, seen = nextOutline, good
		}
	})
}
