package state

import (
	"errors"
	"testing"
)

// A promotion normally records the last commit of each database that the new primary inherits. If a database
// was left out, a ResumeDatabase command can record its commit later. The previous primary's commits survive up
// to that point, and the rest are discarded.
func TestResumeKeepsEarlierEpochsOnLine(t *testing.T) {
	resume := func(epoch uint64, from Position) Command {
		return Command{ResumeDatabase: &ResumeDatabase{Name: "app", Epoch: epoch, From: from}}
	}
	s := mustApply(t, New(), node("a"), candidacy("a"), promote(1, "a", Position{}),
		candidacy("a"), Command{Promote: &Promote{Epoch: 2, Node: "id-a"}})
	for want, c := range map[error]Command{ErrStaleEpoch: resume(1, pos(1, 5)), ErrOffLine: resume(2, pos(2, 5))} {
		if _, err := tryApply(t, s, c); !errors.Is(err, want) {
			t.Errorf("%+v: %v, want %v", *c.ResumeDatabase, err, want)
		}
	}
	s = mustApply(t, s, resume(2, pos(1, 5)), resume(2, pos(1, 6)), candidacy("a"), promote(3, "a", pos(2, 7)))
	for p, want := range map[Position]bool{
		pos(1, 4): true, pos(1, 5): true, divergedPos(1, 5): false, pos(1, 6): false, pos(2, 7): true, pos(2, 8): false,
	} {
		if got := s.Timeline().Contains("app", p); got != want {
			t.Errorf("%s is on the line: %t, want %t", p, got, want)
		}
	}
}
