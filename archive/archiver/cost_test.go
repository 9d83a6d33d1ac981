package archiver

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestTenantRequestCost measures a month of a tenant with 12 commits a day and a daily restart, once its oldest
// objects expire. The benchmark's part "tenants" reports the figure that it logs.
func TestTenantRequestCost(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "simulates two months")
	inWorld(t, func(w *world) {
		for day := range 62 {
			if w.stop(); day == 32 {
				clear(w.requests)
			}
			w.newTerm(testPolicy())
			w.addNeighbors(24) // enough for the longest interval between idle checks
			time.Sleep(36 * time.Minute)
			w.run(12*117*time.Minute, 117*time.Minute)
		}
		w.wantMonthlyCost(30*24*time.Hour, 0.06)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		w.wantRestored(restore.Target{TXID: w.pos.TXID - 30*12}, w.pos.TXID-30*12)
		if _, err := w.restored(restore.Target{TXID: w.pos.TXID - 33*12}); err == nil {
			w.t.Error("a commit from 33 days ago has not expired")
		}
	})
}

// wantMonthlyCost scales the requests of the given span to 30 days, and checks their price on S3, in dollars.
func (w *world) wantMonthlyCost(span time.Duration, limit float64) {
	monthly := func(kinds ...store.Kind) float64 {
		return float64(w.requestCount(kinds...)) * float64(30*24*time.Hour/span)
	}
	puts, lists, reads := monthly(store.KindPut), monthly(store.KindList), monthly(store.KindGet, store.KindHead)
	cost := (puts+lists)*0.005/1000 + reads*0.0004/1000
	w.t.Logf("%.0f PUT, %.0f LIST, %.0f GET and HEAD: $%.3f", puts, lists, reads, cost)
	if cost > limit {
		w.t.Errorf("$%.2f a month, want at most $%.2f", cost, limit)
	}
}

// TestRequestCosts measures the requests for one database with the default policy, in virtual time, and scales them
// to 30 days. docs/reference/stores.md quotes the figures that it logs.
func TestRequestCosts(t *testing.T) {
	t.Parallel()
	if !testenv.Long() {
		t.Skip("a measurement; set LSNODE_LONG=1")
	}
	const day = 24 * time.Hour
	for _, tt := range []struct {
		name        string
		every, span time.Duration
		limit       float64 // dollars
	}{{"idle", 30 * day, 30 * day, 0.05}, {"minute", time.Minute, day, 2}, {"second", time.Second, time.Hour, 20}} {
		t.Run(tt.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.newTerm(testPolicy())
				w.run(tt.span, tt.every)
				w.wantMonthlyCost(tt.span, tt.limit)
			})
		})
	}
}
