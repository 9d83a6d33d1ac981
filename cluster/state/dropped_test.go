package state

import (
	"testing"
	"time"
)

func TestDroppedBy(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	after := func(seconds int) time.Time { return at.Add(time.Duration(seconds) * time.Second) }
	recovery := Recovery{Epoch: 1_000_700, At: at}
	for _, c := range []struct {
		name       string
		recovered  uint64
		recovery   Recovery
		heard, now time.Time
		want       bool
	}{
		{"restarted", 0, recovery, time.Time{}, after(1), true},
		{"without a primary since before the recovery", 0, recovery, after(-10), after(10), true},
		{"a primary throughout", 0, recovery, after(9), after(10), false},
		{"a primary throughout, but none for minutes", 0, recovery, after(9), after(200), true},
		{"too soon to know", 0, recovery, after(0), after(1), false},
		{"continues from this recovery", 1_000_700, recovery, time.Time{}, after(10), false},
		{"continues from a higher recovery", 2_000_100, recovery, time.Time{}, after(10), false},
		{"continues from a lower recovery", 1_000_100, recovery, time.Time{}, after(10), true},
		{"the recovery has no time", 0, Recovery{Epoch: 1_000_700}, after(9), after(10), true},
		{"no recovery", 0, Recovery{}, time.Time{}, after(10), false},
	} {
		s := New()
		s.Primary.Since, s.Recovered = after(-3600), c.recovered
		if got := s.DroppedBy(c.recovery, c.heard, c.now); got != c.want {
			t.Errorf("%s: dropped is %v", c.name, got)
		}
	}
}

// HasJoined is true only if all the named nodes joined at or after a cutoff time. It is false for a node that
// "lsnode recover" removed, even if a different member now has the same name.
func TestHasJoined(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	s := New()
	s.Nodes = map[string]Node{"a": {Name: "n1", Joined: at}, "b": {Name: "n2", Joined: at}}
	s.Dropped = map[string]Node{"c": {Name: "n2"}}
	if !s.HasJoined([]string{"n1"}, at) {
		t.Error("a member does not count")
	}
	if s.HasJoined([]string{"n1"}, at.Add(time.Second)) {
		t.Error("a member that joined earlier counts")
	}
	if s.HasJoined([]string{"n1", "n2"}, at) {
		t.Error("the namesake of a dropped node counts")
	}
	if s.HasJoined([]string{"n1", "n3"}, at) {
		t.Error("a stranger counts")
	}
}
