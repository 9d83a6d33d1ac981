package archiver

import (
	"context"
	"iter"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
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

// listCounter counts the entries of a store's listings.
type listCounter struct {
	store.Store
	entries *atomic.Int64
}

func (c listCounter) Unwrap() store.Store { return c.Store }

func (c listCounter) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range c.Store.List(ctx, prefix, after, delimited) {
			c.entries.Add(1)
			if !yield(o, err) {
				return
			}
		}
	}
}

// age fills the archive as a month of commits at the given interval does. It omits the commits that would leave only
// expired segments, and postpones the listings, which are slow in a large store.
func (w *world) age(p Policy, every time.Duration) {
	end := time.Now().Add(p.Retention + p.Snapshot)
	for time.Now().Before(end) {
		w.archiver.update(w.archiver.Database(testDB), func(s *planner, _ time.Time) {
			s.restUntil, s.proveAt, s.sweepAt = end, end, end
		})
		w.run(time.Hour, max(every, p.Span(time.Until(end), 0)))
		w.content.Lock()
		maps.DeleteFunc(w.history, func(txid walstream.TXID, _ map[uint32][]byte) bool { return txid+100 < w.pos.TXID })
		w.content.Unlock()
	}
	w.run(3*p.Grace, every)
}

// TestRequestCosts measures the requests for one database with the default policy and an aged archive, in virtual
// time, and scales them to 30 days. docs/reference/stores.md quotes the figures that it logs.
func TestRequestCosts(t *testing.T) {
	t.Parallel()
	if !testenv.Long() {
		t.Skip("a measurement; set LSNODE_LONG=1")
	}
	const month = 30 * 24 * time.Hour
	for _, tt := range []struct {
		name        string
		every, span time.Duration
		limit       float64 // dollars
	}{
		{"idle", month, month, 0.05},
		{"minute", time.Minute, 24 * time.Hour, 1.5},
		{"ten seconds", 10 * time.Second, 12 * time.Hour, 3},
		{"second", time.Second, 2 * time.Hour, 20},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				var listed atomic.Int64
				w.wrap = func(s store.Store) store.Store { return listCounter{s, &listed} }
				w.newTerm(testPolicy())
				w.age(testPolicy(), tt.every)
				w.mu.Lock()
				clear(w.requests)
				w.mu.Unlock()
				listed.Store(0)
				w.run(tt.span, tt.every)
				w.wantMonthlyCost(tt.span, tt.limit)
				keys := w.store.Keys()
				w.t.Logf("%d listed entries; %d objects stored, of which %d are snapshots", listed.Load()*int64(month/tt.span),
					len(keys), strings.Count(strings.Join(keys, " "), "/0009/"))
				w.wantRestored(restore.Target{}, w.pos.TXID)
			})
		})
	}
}
