package consensus_test

import (
	"fmt"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// After a restart, CaughtUp is false until the whole log has been replayed.
func TestCaughtUpAfterReplay(t *testing.T) { virtualtest.Run(t, testCaughtUpAfterReplay) }

func testCaughtUpAfterReplay(t *testing.T) {
	const commands = 20
	w := newWorld(t)
	n := w.start("a")
	if err := n.Bootstrap(w.ctx()); err != nil {
		t.Fatal(err)
	}
	n.leadAlone()
	for i := range commands {
		w.apply(fmt.Sprint(i), n)
	}
	n.stop()

	n = w.start("a")
	if n.CaughtUp() {
		t.Error("caught up before any entry is known to be committed")
	}
	if err := n.StandAlone(); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the replay", n.CaughtUp)
	if got := len(n.list.get()); got != commands {
		t.Errorf("caught up after %d of %d commands", got, commands)
	}
}
