package consensus_test

import (
	"log/slog"
	"testing"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// fixedSnapshot is a state machine whose Snapshot returns a predetermined state.
type fixedSnapshot struct {
	*list
	state string
}

func (d fixedSnapshot) Snapshot() ([]byte, error) { return []byte(d.state), nil }

// After Recover has made one node the only member, a former member that rejoins must adopt the recovered state,
// even if it had more log entries.
func TestOldLogAfterRecovery(t *testing.T) { virtualtest.Run(t, testOldLogAfterRecovery) }

func testOldLogAfterRecovery(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	w.apply("one", nodes...)
	w.awaitCommands([]string{"one"}, nodes...)
	nodes[0].stop()
	w.apply("two", nodes[1:]...)
	w.awaitCommands([]string{"one", "two"}, nodes[1:]...)
	for _, n := range nodes[1:] {
		n.stop()
	}
	self := consensus.Member{ID: "a", Address: "127.0.0.1:7400", Voter: true}
	if err := consensus.Recover(w.dirs["a"], self, fixedSnapshot{&list{}, `["decided"]`}, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	a := w.start("a")
	w.apply("three", a)
	b := w.start("b")
	if err := a.AddNonvoter(w.ctx(), "b", w.resolve("b"), 0); err != nil {
		t.Fatal(err)
	}
	w.awaitCommands([]string{"decided", "three"}, a, b)
}
