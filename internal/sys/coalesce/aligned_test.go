package coalesce

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// Timers that start at different times fire on the same 100 ms grid.
func TestTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		woken := map[time.Time]int{}
		for i := range 5 {
			time.Sleep(time.Duration(7*i) * time.Millisecond)
			woken[<-After(100*time.Millisecond)]++
			time.Sleep(3 * time.Millisecond)
			woken[time.Now().Add(Later(time.Second))]++
		}
		for at := range woken {
			if off := at.Sub(origin) % (100 * time.Millisecond); off != 0 {
				t.Errorf("woke %v after a beat", off)
			}
		}
	})
}

func TestWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for i := range 50 {
			time.Sleep(time.Duration(i) * 777 * time.Microsecond)
			start := time.Now()
			if <-After(30 * time.Millisecond); time.Since(start) <= 0 || time.Since(start) > 30*time.Millisecond {
				t.Errorf("After(30ms) took %v", time.Since(start))
			}
			if wait := Later(time.Second); wait < time.Second || wait > 1100*time.Millisecond {
				t.Errorf("Later(1s) = %v", wait)
			}
		}
	})
}

// TestAmongMany checks that 1,000 periodic tasks are spread over their period instead of all firing together.
// Each task must still fire exactly once per period.
func TestAmongMany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const many, d, step = 1000, 2 * time.Second, 200 * time.Millisecond
		at := map[time.Duration]int{}
		for i := range many {
			name := fmt.Sprint("tenant", i)
			first := <-AfterAmong(d, step, name)
			if again := (<-AfterAmong(d, step, name)).Sub(first); again != d {
				t.Fatalf("%s waits for %v", name, again)
			}
			at[first.Sub(origin)%d]++
		}
		for turn, n := range at {
			if turn%step != 0 || n > 2*many/int(d/step) {
				t.Errorf("%d of them wake at %v", n, turn)
			}
		}
	})
}
