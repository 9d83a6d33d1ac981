package health

import (
	"slices"
	"testing"
	"time"
)

func TestStallNeedsBacklogWithoutProgress(t *testing.T) {
	always := func(b ...Backlog) func(int) []Backlog { return func(int) []Backlog { return b } }
	for name, c := range map[string]struct {
		behind func(second int) []Backlog
		want   int // the first second of the stall, or 0 for never
	}{
		"current":               {always(), 0},
		"no progress":           {always(Backlog{Name: "a"}), 16},
		"no heartbeats":         {always(Backlog{Name: "a", Unconfirmed: true}), 61},
		"rewriting 1 GB":        {always(Backlog{Name: "a", DiskWork: 1e9}, Backlog{Name: "queued"}), 216},
		"slow transfer":         {func(s int) []Backlog { return []Backlog{{Name: "a", Steps: uint64(s / 10)}, {Name: "queued"}} }, 0},
		"transfer that stops":   {func(s int) []Backlog { return []Backlog{{Name: "a", Steps: uint64(min(s, 100))}} }, 116},
		"tenants finish":        {func(s int) []Backlog { return tenants(100 - s/10) }, 0},
		"more tenants fall out": {func(s int) []Backlog { return tenants(1 + s) }, 16},
	} {
		var d StallDetector
		got := 0
		for second := 0; second < 300 && got == 0; second++ {
			if d.Observe(c.behind(second), time.Second) != nil {
				got = second
			}
		}
		if got != c.want {
			t.Errorf("%s: stalled at second %d, want %d", name, got, c.want)
		}
		if d.Observe(nil, time.Second) != nil {
			t.Errorf("%s: still stalled after catching up", name)
		}
	}
}

func TestProgressOfOthersHidesNoStall(t *testing.T) {
	for _, c := range []struct {
		waiting, moving bool // whether each is being prepared
		want            []string
	}{
		{false, false, []string{"waiting"}},
		{true, false, []string{"waiting"}},
		{false, true, []string{"waiting"}},
		{true, true, nil}, // a join with many databases
	} {
		var d StallDetector
		var got []string
		for second := range uint64(330) {
			got = d.Observe([]Backlog{{Name: "moving", Steps: second, Preparing: c.moving}, {Name: "waiting", Preparing: c.waiting}}, time.Second)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: stalled: %v", c, got)
		}
	}
}

func tenants(count int) (all []Backlog) {
	for i := range count {
		all = append(all, Backlog{Name: string(rune('a' + i))})
	}
	return all
}
