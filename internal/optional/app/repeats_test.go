package app

import (
	"testing"
	"time"
)

func TestNoticeNeedsMinutesInWhichThePrimaryServesMostReads(t *testing.T) {
	// A stretch has a read after each interval. Its pattern repeats, and has "P" for a read that the primary serves.
	type stretch struct {
		length, interval time.Duration
		pattern          string
	}
	const s, m = time.Second, time.Minute
	for name, tt := range map[string]struct {
		stretches []stretch
		idle      time.Duration
		want      bool
	}{
		"most reads":               {[]stretch{{4 * m, s, "PP."}}, 0, true},
		"a site with few visitors": {[]stretch{{40 * m, m, "P"}}, 0, true},
		"after hours without any":  {[]stretch{{120 * m, s, "."}, {4 * m, s, "P"}}, 0, true},
		"a minority":               {[]stretch{{10 * m, s, "P.."}}, 0, false},
		"two minutes":              {[]stretch{{2 * m, s, "P"}}, 0, false},
		"a burst":                  {[]stretch{{10 * s, s / 100, "P"}, {4 * m, s, "."}}, 0, false},
		"a few reads":              {[]stretch{{8 * m, m, "P"}}, 0, false},
		"repaired":                 {[]stretch{{4 * m, s, "P"}, {2 * m, s, "."}}, 0, false},
		"no more reads":            {[]stretch{{4 * m, s, "P"}}, 5 * m, false},
		"one read much later":      {[]stretch{{4 * m, s, "P"}, {6 * m, 6 * m, "P"}}, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			var reads listedReads
			now, logged := time.Now(), 0
			for _, st := range tt.stretches {
				for i := range int(st.length / st.interval) {
					now = now.Add(st.interval)
					if reads.record(now, st.pattern[i%len(st.pattern)] == 'P') {
						logged++
					}
				}
			}
			if got := reads.needPrimary(now.Add(tt.idle)); got != tt.want {
				t.Errorf("needPrimary() = %t, want %t", got, tt.want)
			}
			if tt.want && logged != 1 {
				t.Errorf("record reported the start %d times, want once", logged)
			}
		})
	}
}
