package traffic

import (
	"sync"
	"testing"
	"time"
)

func TestWindowForgetsRequestsAfterItsPeriod(t *testing.T) {
	var w Window
	start := time.Now()
	for second := range 600 {
		w.Add(Succeeded, start.Add(time.Duration(second)*time.Second))
	}
	end := start.Add(10 * time.Minute)
	w.Add(ServerError, end)
	if len(w.snapshots) > int(Period/interval)+1 {
		t.Errorf("%d snapshots are retained", len(w.snapshots))
	}
	for _, c := range []struct {
		idle time.Duration
		want Counts
	}{{0, Counts{300, 1}}, {4 * time.Minute, Counts{60, 1}}, {Period, Counts{0, 1}}, {Period + time.Second, Counts{}}} {
		if got := w.Recent(end.Add(c.idle)); got != c.want {
			t.Errorf("after %v: %v, want %v", c.idle, got, c.want)
		}
	}
	later := end.Add(time.Hour)
	if w.Add(Held, later); w.Recent(later) != (Counts{Held: 1}) || w.Totals() != (Counts{600, 1, 0, 1}) {
		t.Errorf("after a pause: recent %v, totals %v", w.Recent(later), w.Totals())
	}
}

func TestWindowCountsEveryConcurrentRequest(t *testing.T) {
	var w Window
	var clients sync.WaitGroup
	start := time.Now()
	for range 8 {
		clients.Go(func() {
			for second := range 100 {
				w.Add(Succeeded, start.Add(time.Duration(second)*time.Second))
			}
		})
	}
	clients.Wait()
	if got := w.Recent(start.Add(100 * time.Second)); got != (Counts{Succeeded: 800}) {
		t.Errorf("recent = %v, want 800 successes", got)
	}
}

func BenchmarkAdd(b *testing.B) {
	var w Window
	now := time.Now()
	b.ReportAllocs()
	for b.Loop() {
		w.Add(Succeeded, now)
	}
}
