package promote

import (
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
)

// timeline returns the terms of the given primaries, one letter each, from epoch 1.
func timeline(primaries string) (l state.Timeline) {
	for i, node := range primaries {
		l.Terms = append(l.Terms, state.Term{Epoch: uint64(i + 1), Node: string(node)})
	}
	return l
}

// Node a campaigns after b has died in epoch 2.
func TestPresent(t *testing.T) {
	for name, c := range map[string]struct {
		primaries string
		events    func(*Presence)
		sustained uint64
		want      bool
	}{
		"restarted":                    {"ab", func(*Presence) {}, 0, false},
		"followed":                     {"bb", func(r *Presence) { r.Granted(2, true) }, 2, true},
		"granted to a later candidate": {"bb", func(r *Presence) { r.Granted(3, false) }, 2, false},
		"handed over":                  {"ab", func(r *Presence) { r.Asked(2, timeline("a")) }, 0, true},
		"followed and asked":           {"bb", func(r *Presence) { r.Granted(1, true); r.Asked(2, timeline("b")) }, 0, true},
		"asked after an absence":       {"bb", func(r *Presence) { r.Asked(2, timeline("b")) }, 1, false},
		"a late grant for an old term": {"bb", func(r *Presence) { r.Granted(2, true); r.Granted(1, true) }, 2, true},
		"followed an earlier term":     {"bb", func(r *Presence) { r.Granted(1, true) }, 2, false},
		"a candidate was sustained":    {"bb", func(r *Presence) { r.Granted(2, true) }, 9, true},
		"away for a brief term":        {"ab", func(*Presence) {}, 1, true},
		"away for a long term":         {"ab", func(*Presence) {}, 2, false},
	} {
		r := &Presence{Node: "a"}
		c.events(r)
		r.Asked(4, timeline(c.primaries))
		if got := r.Present(timeline(c.primaries), c.sustained); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestBriefTermsAddUp(t *testing.T) {
	var witness Presence
	witness.Asked(2, timeline("a"))
	for epoch := range uint64(BriefGrants + 1) {
		if got := witness.Sustained(); got != 1 {
			t.Fatalf("epoch %d is sustained after %d grants", got, epoch)
		}
		witness.Granted(2+epoch, false)
	}
	if got := witness.Sustained(); got != 2 {
		t.Errorf("epoch %d is sustained, want 2", got)
	}
}

func TestEarlierGrantsDoNotSustainASuccessor(t *testing.T) {
	for earlier := 1; earlier <= 2*BriefGrants; earlier++ {
		var witness Presence
		witness.Asked(2, timeline("a"))
		for range earlier {
			witness.Granted(2, true)
		}
		for range BriefGrants {
			witness.Granted(3, false)
		}
		if got := witness.Sustained(); got != 2 {
			t.Errorf("after %d earlier grants, epoch %d is sustained, want 2", earlier, got)
		}
		witness.Granted(3, true)
		if got := witness.Sustained(); got != 3 {
			t.Errorf("after %d earlier grants, epoch %d is sustained, want 3", earlier, got)
		}
	}
}

func TestRunningWitnessSustainsOnlyWhatItGrants(t *testing.T) {
	var witness Presence
	for range BriefGrants + 1 {
		witness.Granted(2, false)
	}
	witness.Asked(3, timeline("a"))
	for range BriefGrants + 1 {
		witness.Granted(1, true)
	}
	for range BriefGrants {
		witness.Granted(2, true)
	}
	witness.Granted(3, true)
	witness.Asked(4, timeline("abb"))
	if got := witness.Sustained(); got != 2 {
		t.Errorf("epoch %d is sustained, want 2", got)
	}
}
