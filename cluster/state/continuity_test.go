package state

import (
	"testing"
	"time"
)

// LivedThrough reports whether the cluster has had a primary continuously since a given time. A short failover
// does not count as an interruption, but a long outage does. The result is also false if the failover history
// does not reach back far enough.
func TestLivedThrough(t *testing.T) {
	at := func(minutes float64) time.Time {
		return time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC).Add(time.Duration(minutes * float64(time.Minute)))
	}
	change := func(stopped, promoted time.Time) Failover { return Failover{Stopped: stopped, Promoted: promoted} }
	first := change(time.Time{}, at(0))
	for _, c := range []struct {
		name      string
		failovers []Failover
		heard     time.Time
		want      bool
	}{
		{"one primary all the time", []Failover{first}, at(20), true},
		{"it was heard before only", []Failover{first}, at(9), false},
		{"nothing was heard since the start", []Failover{first}, time.Time{}, false},
		{"switched over since", []Failover{first, change(at(12), at(12.01)), change(at(14), at(14.1))}, at(20), true},
		{"between two primaries", []Failover{first, change(at(9.9), at(10.3))}, at(20), true},
		{"all were away", []Failover{first, change(at(9), at(15))}, at(20), false},
		{"all were started again", []Failover{first, change(time.Time{}, at(15))}, at(20), false},
		{"all were away, and switched over since", []Failover{first, change(at(9), at(15)), change(at(16), at(16.1))}, at(20), false},
		{"what was then is not kept", []Failover{change(at(14), at(14.1))}, at(20), false},
	} {
		s := New()
		s.Failovers = c.failovers
		s.Primary.Since = c.failovers[len(c.failovers)-1].Promoted
		if got := s.LivedThrough(at(10), c.heard); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
	if New().LivedThrough(at(10), at(20)) {
		t.Error("there never was a primary")
	}
}
