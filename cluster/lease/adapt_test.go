package lease

import (
	"testing"
	"time"
)

func TestLevels(t *testing.T) {
	for l := LevelLAN; l <= LevelWAN; l++ {
		var back Level
		if err := back.UnmarshalText([]byte(l.String())); err != nil || back != l || LevelOf(l.Timing().Lease) != l {
			t.Errorf("%v: decoded as %v, %v", l, back, err)
		}
		if err := l.Timing().Validate(); err != nil {
			t.Error(err)
		}
		if got := LevelWAN.Timing().Shortened(l.Timing().Lease); got != l.Timing() {
			t.Errorf("wan shortened to %v: %+v", l, got)
		}
	}
}

func TestAfterStall(t *testing.T) {
	for _, c := range []struct {
		level Level
		delay time.Duration
		want  Level
	}{
		{LevelLAN, 300 * ms, LevelMedium},
		{LevelLAN, 700 * ms, LevelMedium},
		{LevelLAN, 1200 * ms, LevelWAN},
		// A delay that exceeds even the longest lease must raise the level by only one step.
		{LevelLAN, time.Minute, LevelMedium},
		{LevelMedium, 800 * ms, LevelWAN},
		{LevelWAN, 3000 * ms, LevelWAN},
	} {
		if got := AfterStall(c.level, c.delay); got != c.want {
			t.Errorf("a delay of %v at %v leads to %v, want %v", c.delay, c.level, got, c.want)
		}
	}
}

func TestAdapter(t *testing.T) {
	const s, quiet = time.Second, time.Hour
	type renewal struct{ at, delay time.Duration }
	for name, c := range map[string]struct {
		level    Level
		renewals []renewal
		at       time.Duration
		want     Level
	}{
		"three slow renewals":   {LevelLAN, []renewal{{s, 250 * ms}, {7 * s, 250 * ms}, {13 * s, 250 * ms}}, 14 * s, LevelMedium},
		"two":                   {LevelLAN, []renewal{{s, 250 * ms}, {7 * s, 250 * ms}}, 14 * s, LevelLAN},
		"within half the lease": {LevelLAN, []renewal{{s, 200 * ms}, {7 * s, 200 * ms}, {13 * s, 200 * ms}}, 14 * s, LevelLAN},
		"far apart":             {LevelLAN, []renewal{{s, 250 * ms}, {40 * s, 250 * ms}, {80 * s, 250 * ms}}, 81 * s, LevelLAN},
		"one stall":             {LevelLAN, []renewal{{s, 250 * ms}, {s + ms, 250 * ms}, {s + 2*ms, 250 * ms}}, 2 * s, LevelLAN},
		"quiet":                 {LevelWAN, []renewal{{s, 700 * ms}}, quiet, LevelMedium},
		"not quiet for long":    {LevelWAN, nil, quiet - s, LevelWAN},
		"slow one level lower":  {LevelMedium, []renewal{{time.Minute, 300 * ms}}, quiet, LevelMedium},
		"lowest level":          {LevelLAN, nil, quiet, LevelLAN},
	} {
		a := NewAdapter(0, quiet)
		a.Next(0, c.level)
		for _, r := range c.renewals {
			a.Observe(r.at, c.level, r.delay)
		}
		got, _ := a.Next(c.at, c.level)
		if got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
		if again, _ := a.Next(c.at, got); again != got {
			t.Errorf("%s: the same evidence changes the level again, to %v", name, again)
		}
	}
}

func TestResponseIsCreditedWithItsOwnRenewal(t *testing.T) {
	wan := LevelWAN.Timing()
	h := NewHolder(1, "a", wan)
	h.SetVoters([]string{"a", "b", "c"})
	check := func(until time.Duration, timing Timing) {
		t.Helper()
		if h.Until() != until || h.Timing() != timing {
			t.Errorf("until %v with %+v, want %v with %+v", h.Until(), h.Timing(), until, timing)
		}
	}
	h.Granted("a", 0, wan)
	h.Granted("b", 0, lan)
	check(500*ms, lan)
	h.Granted("c", 0, wan)
	check(3500*ms, wan)
	h.Granted("c", 100*ms, lan) // a shorter grant does not shorten c's earlier one
	check(3500*ms, wan)
}

func TestRecord(t *testing.T) {
	const short, long = 600 * ms, 4000 * ms
	v := NewVoter(lan, 0, 0)
	if v.Limit(0, long) != short || v.NextRecord(0, 0) != long || v.Renew(0, 1, long) {
		t.Fatal("a longer lease must be recorded before it is promised")
	}
	v.Recorded(long)
	if !v.Renew(1000*ms, 1, long) {
		t.Fatal("the recorded lease is refused")
	}
	restarted, deposed := NewVoter(lan, 0, 1000*ms), NewVoter(lan, 0, 0)
	restarted.Restore(long)
	deposed.Recorded(long)
	deposed.Deposed(1000 * ms)
	for name, v := range map[string]*Voter{"promised": v, "restarted": restarted, "deposed": deposed} {
		if v.Ask(4999*ms, 2, 1).Answer || v.NextRecord(4999*ms, 0) != long {
			t.Errorf("%s: answers a candidate or lowers its record too early", name)
		}
		if v.NextRecord(5000*ms, 0) != short || v.Renew(5000*ms, 1, long) || !v.Ask(5000*ms, 2, 1).Answer {
			t.Errorf("%s: the record is still in force after it has expired", name)
		}
	}
}
