package consensus_test

import (
	"log/slog"
	"testing"

	"github.com/lsnode/lsnode/cluster/consensus"
)

// fixedSnapshot is a state machine whose Snapshot returns a predetermined state.
type decided struct {
	*list
	state string
}

func (d decided) Snapshot() ([]byte, error) { return []byte(d.state), nil }

// A node whose pre-recovery log is at least as long as the recovered node's still receives the recovered
// state. A rejoining node can get such a log from a leader that is unaware of the recovery.
func TestOldLogAfterRecovery(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	nodes := w.three()
	w.apply("one", nodes...)
	w.haveAll([]string{"one"}, nodes...)
	nodes[0].stop()
	w.apply("two", nodes[1:]...)
	w.haveAll([]string{"one", "two"}, nodes[1:]...)
	for _, n := range nodes[1:] {
		n.stop()
	}
	self := consensus.Member{ID: "a", Address: "127.0.0.1:7400", Voter: true}
	if err := consensus.Recover(w.dirs["a"], self, decided{&list{}, `["decided"]`}, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	a := w.start("a")
	w.apply("three", a)
	b := w.start("b")
	if err := a.AddNonvoter(w.ctx(), "b", w.resolve("b"), 0); err != nil {
		t.Fatal(err)
	}
	w.haveAll([]string{"decided", "three"}, a, b)
}
