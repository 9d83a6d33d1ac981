package diskpace

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func never() bool { return false }

// simulate paces one window whose pieces each take the given time. It returns the time spent on the disk, and at rest.
func simulate(t *testing.T, d *disk, perPiece time.Duration, urgent func() bool) (busy, rested time.Duration) {
	start := time.Now()
	d.pace(t.Context(), 0, Window, urgent, func(_, _ int64) { time.Sleep(perPiece); busy += perPiece })
	return busy, time.Since(start) - busy
}

func TestJobsShareAThirdOfASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d disk
		for _, jobs := range []time.Duration{1, 2} {
			var wg sync.WaitGroup
			for range jobs {
				wg.Go(func() {
					if busy, rested := simulate(t, &d, 10*time.Millisecond, never); busy == 0 || 3*jobs*busy != busy+rested {
						t.Errorf("one of %d jobs used the disk for %v, and rested for %v", jobs, busy, rested)
					}
				})
			}
			wg.Wait()
		}
	})
}

func TestFastDiskIsOnlyMeasuredOccasionally(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d disk
		simulate(t, &d, 0, never) // Cached data says nothing about the disk.
		if busy, rested := simulate(t, &d, time.Millisecond, never); busy == 0 || rested != 0 {
			t.Errorf("the first window used the disk for %v, and rested for %v", busy, rested)
		}
		if busy, _ := simulate(t, &d, time.Millisecond, never); busy != 0 {
			t.Error("the second window was not left to the kernel's readahead")
		}
		time.Sleep(verdictLife)
		if _, rested := simulate(t, &d, 10*time.Millisecond, never); rested == 0 {
			t.Error("a disk that has become slow is not paced")
		}
	})
}

func TestDelayIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if busy, rested := simulate(t, new(disk), time.Second, never); busy+rested > maxDelay+time.Second {
			t.Errorf("a window on a busy disk took %v", busy+rested)
		}
		if busy, _ := simulate(t, new(disk), 50*time.Millisecond, never); busy != Window/piece*50*time.Millisecond {
			t.Errorf("the rests left only %v for the pieces", busy)
		}
		start := time.Now()
		urgent := func() bool { return time.Since(start) > 100*time.Millisecond }
		if busy, rested := simulate(t, new(disk), 10*time.Millisecond, urgent); busy+rested > 130*time.Millisecond {
			t.Errorf("a window that became urgent after 100 ms took %v", busy+rested)
		}
	})
}
