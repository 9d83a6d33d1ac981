package leaselevel

import (
	"testing"
	"time"
)

func TestDiskAllowanceFollowsTypicalSync(t *testing.T) {
	for name, c := range map[string]struct {
		syncs []time.Duration // in milliseconds, like want
		want  time.Duration
	}{
		"fast":       {[]time.Duration{30, 40, 50, 40, 30}, 0},
		"one freeze": {[]time.Duration{8000, 7000}, 0},
		"slow":       {[]time.Duration{1, 1, 1, 700, 700, 8000}, 2750},
		"limited":    {[]time.Duration{3000, 3000, 3000}, 5000},
		"recovered":  {[]time.Duration{700, 700, 700, 700, 1, 1, 1}, 0},
	} {
		var s Syncs
		for _, took := range c.syncs {
			s.Add(took * time.Millisecond)
		}
		if got := DiskAllowance(s.Typical()); got != c.want*time.Millisecond {
			t.Errorf("%s: got %v, want %v", name, got, c.want*time.Millisecond)
		}
	}
}
