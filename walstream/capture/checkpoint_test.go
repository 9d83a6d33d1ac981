package capture

import (
	"testing"
	"testing/synctest"
	"time"
)

// Capture must notice the end of an importer's checkpoint before the next frame, but not poll a stalled one rapidly.
func TestCheckpointDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			long        bool
			since, want time.Duration
		}{
			{false, 200 * time.Millisecond, maxCheckpointDelay},
			{true, 200 * time.Millisecond, time.Millisecond},
			{true, time.Minute, maxCheckpointDelay},
		} {
			p := pacer{lastActivity: time.Now().Add(-c.since)}
			if got := p.checkpointDelay(c.long); got != c.want {
				t.Errorf("long WAL %v, after %v: the delay is %v, want %v", c.long, c.since, got, c.want)
			}
		}
	})
}
