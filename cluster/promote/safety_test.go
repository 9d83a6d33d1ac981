package promote

import (
	"errors"
	"slices"
	"testing"
)

// Whatever makes a voter a poor primary, it may be the only one that responds with a synced commit.
func TestTargetIncludesCommitsOfUnsuitableVoters(t *testing.T) {
	for name, change := range map[string]func(*Input, *Answer){
		"declines":       func(_ *Input, b *Answer) { b.NoPromote = true },
		"full disk":      func(_ *Input, b *Answer) { b.Full = true },
		"low priority":   func(_ *Input, b *Answer) { b.Priority = -1 },
		"excluded":       func(in *Input, _ *Answer) { in.Excluded = []string{"b"} },
		"former primary": func(in *Input, _ *Answer) { in.Chosen, in.Former = true, "b" },
	} {
		in := Input{Self: "a", Voters: []string{"a", "b", "c"}, Databases: []string{"app"}, Timeline: line,
			Answers: []Answer{answer("a", pos(3, 20)), answer("b", pos(3, 21))}}
		change(&in, &in.Answers[1])
		if got, err := Choose(in); err != nil || got.Targets["app"].Position != pos(3, 21) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestOnlyDistinctVotersFormQuorum(t *testing.T) {
	for name, nodes := range map[string][]string{
		"half of the voters": {"a", "b"}, "a repeated answer": {"a", "b", "b"}, "a read replica": {"a", "b", "r"},
		"without the candidate": {"b", "c", "d"},
	} {
		in := Input{Self: "a", Voters: []string{"a", "b", "c", "d"}, Databases: []string{"app"}, Timeline: line}
		for _, node := range nodes {
			in.Answers = append(in.Answers, answer(node, pos(3, 20)))
		}
		if got, err := Choose(in); !errors.Is(err, ErrNoMajority) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestTargetHasChecksumOfMostVoters(t *testing.T) {
	odd := pos(3, 20)
	odd.Checksum++
	for i, node := range []string{"a", "b", "c"} {
		in := Input{Self: "a", Voters: []string{"a", "b", "c"}, Databases: []string{"app"}, Timeline: line,
			Answers: []Answer{answer("a", pos(3, 20)), answer("b", pos(3, 20)), answer("c", pos(3, 20))}}
		in.Answers[i] = answer(node, odd)
		got, err := Choose(in)
		if app := got.Targets["app"]; err != nil || app.Position != pos(3, 20) || slices.Contains(app.From, node) {
			t.Errorf("%s has another checksum: %+v, %v", node, got, err)
		}
	}
}

func TestSourcesAreTheCandidateAndThenSortedByID(t *testing.T) {
	got, err := Choose(Input{Self: "b", Voters: []string{"a", "b", "c"}, Databases: []string{"app"}, Timeline: line,
		Answers: []Answer{answer("c", pos(3, 20)), answer("b", pos(3, 20)), answer("a", pos(3, 20))}})
	if err != nil || !slices.Equal(got.Targets["app"].From, []string{"b", "a", "c"}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestFullCandidateYieldsToFormerPrimaryOnlyInFailover(t *testing.T) {
	for chosen, want := range map[bool]string{false: "b", true: ""} {
		in := Input{Self: "a", Voters: []string{"a", "b", "c"}, Databases: []string{"app"}, Timeline: line,
			Chosen: chosen, Former: "b", Answers: []Answer{answer("a", pos(3, 20)), answer("b", pos(3, 19))}}
		in.Answers[0].Full = true
		if got, err := Choose(in); err != nil || got.HandOver != want {
			t.Errorf("chosen %t: %+v, %v", chosen, got, err)
		}
	}
}

func TestFreeSpaceOutweighsLagAndPriority(t *testing.T) {
	if free, full := (Merit{Behind: 1}), (Merit{Full: true, Priority: 1}); free.Compare(full) <= 0 || full.Compare(free) >= 0 {
		t.Error("the full node does not rank last")
	}
}
