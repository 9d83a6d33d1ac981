package state

import (
	"fmt"
	"reflect"
	"testing"
	"time"
)

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

func TestFailoverRecord(t *testing.T) {
	record := Failover{
		// Node and Epoch are deliberately wrong here. Applying the promotion must replace them with the real
		// values.
		Cause: CauseLost, Contact: noon, Stopped: noon, Elected: noon.Add(time.Second), Node: "somebody", Epoch: 99,
		Quarantined: []Quarantined{{ID: "made up"}},
	}
	second := promote(2, "n2", pos(1, 5))
	second.Promote.Record, second.Promote.At = &record, noon.Add(2*time.Second)
	s := mustApply(t, cluster(t), candidacy("n1"), promote(1, "n1", Position{}), candidacy("n2"), second,
		Command{Opened: &Opened{Epoch: 2, Opened: noon.Add(3 * time.Second), OutageMS: 3000}},
		Command{Opened: &Opened{Epoch: 2, Wrote: noon.Add(4 * time.Second)}},
		Command{Opened: &Opened{Epoch: 7, Wrote: noon}}, // ignored, because epoch 7 has no failover record
		Command{Quarantined: &Quarantined{ID: "q1", Node: "id-n1", Database: "app", Epoch: 1, Commits: 3}},
		// A second report of the same quarantined commits is ignored.
		Command{Quarantined: &Quarantined{ID: "q1", Node: "id-n1", Database: "app", Epoch: 1, Commits: 3}},
		// This report claims that a failover lost commits from epoch 2. No failover has happened since epoch 2
		// began, so the report is ignored.
		Command{Quarantined: &Quarantined{ID: "q2", Node: "id-n1", Database: "app", Epoch: 2, Commits: 3}},
	)
	want := []Failover{
		{Epoch: 1, Node: "id-n1", Name: "n1"},
		{
			Epoch: 2, Node: "id-n2", Name: "n2", Was: "id-n1", WasName: "n1", Cause: CauseLost, Contact: noon, Stopped: noon,
			Elected: noon.Add(time.Second), Promoted: noon.Add(2 * time.Second), Opened: noon.Add(3 * time.Second), OutageMS: 3000,
			Wrote:       noon.Add(4 * time.Second),
			Quarantined: []Quarantined{{ID: "q1", Node: "id-n1", Name: "n1", Database: "app", Epoch: 1, Commits: 3}},
		},
	}
	if !reflect.DeepEqual(s.Failovers, want) {
		t.Errorf("got  %+v\nwant %+v", s.Failovers, want)
	}
	b, err := s.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := Decode(b); err != nil || !reflect.DeepEqual(again.Failovers, want) {
		t.Errorf("decoded %+v, %v", again, err)
	}
}

func TestFailoversAreBounded(t *testing.T) {
	s := cluster(t)
	for i := range uint64(MaxFailovers + 10) {
		s = mustApply(t, s, candidacy("n1"), Command{Promote: &Promote{Epoch: i + 1, Node: "id-n1"}})
	}
	if n := len(s.Failovers); n != MaxFailovers || s.Failovers[n-1].Epoch != MaxFailovers+10 {
		t.Errorf("%d are kept, the last %+v", n, s.Failovers[n-1])
	}
	for i := range 2 * maxQuarantined {
		s = mustApply(t, s, Command{Quarantined: &Quarantined{ID: fmt.Sprint(i), Epoch: MaxFailovers + 9}})
	}
	if n := len(s.Failovers[MaxFailovers-1].Quarantined); n != maxQuarantined {
		t.Errorf("%d entries of quarantine", n)
	}
}

// A snapshot from a version without failover records can be decoded.
func TestStateWithoutFailovers(t *testing.T) {
	s, err := Decode([]byte(`{"version":1,"clusterID":"c1","epoch":3,"primary":{"node":"a","epoch":3,"since":"2026-01-02T12:00:00Z"},"history":[{"epoch":3,"node":"a"}]}`))
	if err != nil || s.Failovers != nil || s.Primary.Epoch != 3 {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestCandidate(t *testing.T) {
	positions, differs := map[string]Position{}, map[string]bool{"z19": true}
	for i := range 20 {
		positions[fmt.Sprintf("z%02d", i)] = pos(1, uint64(i+1))
	}
	c := NewCandidate("id", "n1", positions, differs)
	if len(c.Positions) != maxPositions || c.More != 20-maxPositions || c.Positions["z19"] != pos(1, 20) {
		t.Errorf("%+v", c)
	}
	if _, ok := c.Positions["z15"]; ok {
		t.Error("what differs does not come first")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"version":1,"failovers":[{"epoch":1,"candidates":[{"positions":{"app":{}}}]}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := Decode(b)
		if err != nil {
			return
		}
		if _, err := s.Encode(); err != nil {
			t.Fatal(err)
		}
	})
}
