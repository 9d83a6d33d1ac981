package leaselevel

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
)

const ms = time.Millisecond

func TestForRoundTrip(t *testing.T) {
	for roundTrip, want := range map[time.Duration]lease.Level{0: lease.LevelLAN, 100 * ms: lease.LevelLAN,
		101 * ms: lease.LevelMedium, 375 * ms: lease.LevelMedium, 376 * ms: lease.LevelWAN, time.Hour: lease.LevelWAN} {
		if got := ForRoundTrip(roundTrip); got != want {
			t.Errorf("%v: got %v, want %v", roundTrip, got, want)
		}
	}
}

func TestOnlyFailedElectionsLengthenTimers(t *testing.T) {
	// Each case describes sample i of 50, which are 100 ms apart.
	for name, c := range map[string]struct {
		sample func(i uint64) Sample
		want   lease.Level
	}{
		"no leader":             {func(uint64) Sample { return Sample{Reachable: true} }, lease.LevelMedium},
		"leaders that collapse": {func(i uint64) Sample { return Sample{Reachable: true, Term: i * (i % 5 / 4)} }, lease.LevelMedium},
		"no quorum":             {func(uint64) Sample { return Sample{} }, lease.LevelLAN},
		"a failover of 2 s":     {func(i uint64) Sample { return Sample{Reachable: true, Term: min(i/20, 1)} }, lease.LevelLAN},
		"repeated failovers":    {func(i uint64) Sample { return Sample{Reachable: true, Primary: i / 20} }, lease.LevelLAN},
	} {
		var e Elections
		var got lease.Level
		now := time.Hour
		for i := range uint64(50) {
			s := c.sample(i)
			s.Level, s.Timeout, now = got, 400*ms, now+100*ms
			got = e.Observe(now, s)
		}
		if got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
		settled := Sample{Reachable: true, Term: 99, Primary: 99, Timeout: 400 * ms}
		if e.Observe(now, settled) != got || e.Observe(now+2*hold, settled) != lease.LevelLAN {
			t.Errorf("%s: the level should hold at first and then return to lan", name)
		}
	}
}

func TestSuspensionDoesNotLengthenTimers(t *testing.T) {
	var e Elections
	s := Sample{Reachable: true, Timeout: 400 * ms}
	if e.Observe(time.Hour, s); e.Observe(time.Hour+30*time.Second, s) != lease.LevelLAN {
		t.Error("one long gap between samples counts as failed elections")
	}
}
