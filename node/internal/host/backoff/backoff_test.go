package backoff

import (
	"testing"
	"testing/synctest"
	"time"
)

// The Throttle function sleeps nine times the given duration, up to MaxThrottle.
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
