package archiver

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestRequestCosts measures the requests for one database with the default policy, in virtual time, and scales them
// to 30 days. docs/reference/stores.md quotes the figures that it logs.
func TestRequestCosts(t *testing.T) {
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
				monthly := func(kinds ...store.Kind) float64 { return float64(w.requestCount(kinds...)) * float64(30*day/tt.span) }
				puts, lists, reads := monthly(store.KindPut), monthly(store.KindList), monthly(store.KindGet, store.KindHead)
				cost := (puts+lists)*0.005/1000 + reads*0.0004/1000
				w.t.Logf("%.0f PUT, %.0f LIST, %.0f GET and HEAD: $%.3f", puts, lists, reads, cost)
				if cost > tt.limit {
					w.t.Errorf("$%.2f a month, want at most $%.2f", cost, tt.limit)
				}
			})
		})
	}
}
