package backoff

import (
	"testing"
	"testing/synctest"
	"time"
)

// Throttle is told how long some work took, and sleeps nine times as long, up to MaxThrottle.
func TestRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for took, want := range map[time.Duration]time.Duration{
			0: 0, time.Millisecond: 9 * time.Millisecond, time.Second: MaxThrottle,
		} {
			begun := time.Now()
			Throttle(t.Context(), took)
			if got := time.Since(begun); got != want {
				t.Errorf("after a look that took %v it rests for %v, want %v", took, got, want)
			}
		}
	})
}
