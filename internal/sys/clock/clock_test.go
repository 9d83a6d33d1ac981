package clock

import (
	"strings"
	"testing"
	"time"
)

// host is a simulated host whose clocks the test advances manually.
type host struct {
	*Clock
	trueTime time.Time
	ahead    time.Duration
}

func newHost(ahead time.Duration) *host {
	h := &host{trueTime: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), ahead: ahead}
	begun := h.trueTime
	h.Clock = newClock(func() (time.Time, time.Duration) { return h.trueTime.Add(h.ahead), h.trueTime.Sub(begun) })
	return h
}

// Clock.Now follows a wall clock change of a few seconds. It ignores a change of an hour or more, which
// CheckSkew reports.
func TestJumps(t *testing.T) {
	h := newHost(0)
	for _, ahead := range []time.Duration{2 * time.Hour, 0, -2 * time.Hour, 40 * 24 * time.Hour, 0, -time.Hour, 5 * time.Second, 0} {
		h.ahead = ahead
		for range 30 {
			h.trueTime = h.trueTime.Add(time.Minute)
			want, doubt := h.trueTime, ahead.Abs() > maxSkew
			if !doubt {
				want = want.Add(ahead)
			}
			if got, err := h.Now(), h.CheckSkew(); !got.Equal(want) || (err != nil) != doubt {
				t.Fatalf("%s ahead: %s, %v; want %s", ahead, got, err, want)
			}
		}
	}
}

// Clock.Now returns the time that most clocks agree on, counting this host's and those of other nodes.
// CheckSkew reports the clocks that disagree with this host's.
func TestOthers(t *testing.T) {
	const off = 2 * time.Hour
	for _, tt := range []struct {
		name          string
		started, then time.Duration // offset of the host's clock at startup and afterwards
		others        []time.Duration
		want          time.Duration
		says          string
	}{
		{"all agree", 0, 0, []time.Duration{0, 20 * time.Second}, 0, ""},
		{"set right", -off, 0, []time.Duration{0}, 0, ""},
		{"set wrong", 0, off, []time.Duration{0}, 0, "2h0m0s ahead of that of a"},
		{"started wrong, of two", off, off, []time.Duration{0}, off, "2h0m0s ahead of that of a"},
		{"started wrong, of three", off, off, []time.Duration{0, 0}, 0, "2h0m0s ahead of that of a, and 2h0m0s ahead of that of b"},
		{"another one is wrong", 0, 0, []time.Duration{0, -off}, 0, "2h0m0s ahead of that of b"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := newHost(tt.started)
			h.ahead = tt.then
			for i, ahead := range tt.others {
				h.Observe(string(rune('a'+i)), h.trueTime.Add(ahead))
			}
			for range 3 {
				h.trueTime = h.trueTime.Add(time.Minute)
				if got := h.Now().Sub(h.trueTime); (got - tt.want).Abs() > maxSkew {
					t.Errorf("the time is %s ahead, want %s", got, tt.want)
				}
			}
			if err := h.CheckSkew(); (err == nil) != (tt.says == "") || err != nil && !strings.Contains(err.Error(), tt.says) {
				t.Errorf("doubt: %v; want %q", err, tt.says)
			}
		})
	}
}

// A follower with a wrong wall clock adopts the primary's time. It continues from that time even if it does not
// hear from the primary for longer than readingTTL.
func TestFollow(t *testing.T) {
	h := newHost(2 * time.Hour)
	h.Follow("n1", h.trueTime)
	for range 100 {
		h.trueTime = h.trueTime.Add(time.Minute)
		if got := h.Now(); !got.Equal(h.trueTime) {
			t.Fatalf("%s, want %s", got, h.trueTime)
		}
	}
}

func TestJumpIsReportedOnlyWithoutAnotherClock(t *testing.T) {
	h := newHost(0)
	want := func(when string, reported bool) {
		t.Helper()
		if err := h.CheckJump(); (err != nil) != reported {
			t.Errorf("%s: %v", when, err)
		}
	}
	want("at the start", false)
	h.ahead = time.Hour
	want("after a jump", true)
	h.Observe("store", h.trueTime)
	want("with another clock", false)
	h.trueTime = h.trueTime.Add(readingTTL)
	want("after its reading has expired", true)
	h.ahead = 0
	want("after the jump back", false)
}
