package capture

import (
	"testing"
	"time"
)

func TestPromptness(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(1e9+int64(second), 0) }
	const never = -1000
	for _, c := range []struct {
		name                    string
		wait                    time.Duration // after a poll at second 0
		woken, stalled, shipped int
		want                    bool
	}{
		{"a busy database", time.Millisecond, 0, never, 0, true},
		{"an idle database", time.Minute, 30, never, 30, true},
		{"a sync that precedes the notification", time.Minute, 31, never, 30, true},
		{"a retry long after the notification", time.Minute, 30, never, 40, false},
		{"a poll that has blocked", time.Second, 20, never, 20, false},
		{"an idle process that was suspended", time.Minute, 30, 30, 30, false},
		{"a suspension long before the commit", time.Minute, 30, 10, 30, true},
	} {
		var p promptness
		p.noteCaughtUp(at(0))
		p.beginWait(c.wait)
		p.endWait(at(c.woken))
		if got := p.holds(at(c.shipped), at(c.stalled)); got != c.want {
			t.Errorf("%s: holds() = %t, want %t", c.name, got, c.want)
		}
	}
}
