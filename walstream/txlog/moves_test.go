package txlog

import (
	"testing"

	"github.com/lsnode/lsnode/walstream"
)

// The Moves counter changes whenever the durable position of any database does.
func TestMoves(t *testing.T) {
	rnd := newRand(t, 1)
	dir := t.TempDir()
	l := openLog(t, dir, Options{})
	sync := func() error { return l.Sync(t.Context()) }
	write := func(db string) func() error {
		return func() error { fill(t, l, rnd, db, 1); return nil }
	}
	to := walstream.Position{Epoch: 7, TXID: 9, Checksum: walstream.ChecksumFlag | 3}
	names := []string{"a", "b"}
	durablePositions := func() (all [2]walstream.Position) {
		for i, name := range names {
			all[i] = l.Durable(name)
		}
		return all
	}
	for i, step := range []struct {
		do    func() error
		moves bool // whether the step is expected to change a durable position
	}{
		{sync, false},
		{write("a"), false}, {sync, true}, {sync, false},
		{write("b"), false}, {write("b"), false}, {sync, true},
		{func() error { return l.Void("b", walstream.Position{}) }, true},
		{func() error { return l.Base(base("a", to)) }, true}, {sync, true}, {sync, false},
		{func() error { return l.Forget("a") }, true}, {sync, false},
	} {
		was, moves := durablePositions(), l.Moves()
		if err := step.do(); err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		if moved := durablePositions() != was; moved != step.moves {
			t.Fatalf("step %d: durable moved: %t", i, moved)
		} else if moved && l.Moves() == moves {
			t.Errorf("step %d: the number stays %d, and %v became %v", i, moves, was, durablePositions())
		}
	}
	at := l.Moves()
	if err := sync(); err != nil || l.Moves() != at {
		t.Errorf("a sync of nothing: %v, %d became %d", err, at, l.Moves())
	}
}
