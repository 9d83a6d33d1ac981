package backoff

import (
	"context"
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

func TestDelayDoublesUpToItsLimit(t *testing.T) {
	b := Backoff{Min: time.Second, Max: 5 * time.Second}
	for range 2 {
		for i := range 200 { // more doublings than a Duration has bits
			want := []time.Duration{1, 2, 4, 5}[min(i, 3)] * time.Second
			if peeked, got := b.Peek(), b.Next(); peeked != want || got != want {
				t.Fatalf("delay %d: Peek returns %v and Next %v, want %v", i, peeked, got, want)
			}
		}
		b.Reset()
	}
}

func TestWaitEndsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Backoff
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		began := time.Now()
		if !b.Wait(t.Context()) || !b.WaitOr(t.Context(), canceled.Done()) || b.Wait(canceled) {
			t.Error("only the wait with a canceled context must return false")
		}
		if got := time.Since(began); got != MinDelay {
			t.Errorf("waited %v, want only the first delay", got)
		}
	})
}
