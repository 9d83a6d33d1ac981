package filewatch

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStallIsAGapBetweenPulses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s stallDetector
		done := make(chan struct{})
		go s.run(done)
		time.Sleep(time.Minute)
		if end := s.pulse(time.Now()); !end.IsZero() {
			t.Errorf("an idle process has stalled until %s", end)
		}
		close(done)
		time.Sleep(time.Minute)
		resumed := time.Now()
		for _, now := range []time.Time{resumed, resumed.Add(time.Second)} {
			if end := s.pulse(now); !end.Equal(resumed) {
				t.Errorf("the stall ends at %s, want %s", end, resumed)
			}
		}
	})
}
