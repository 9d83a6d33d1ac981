package consensus_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A failed leadership transfer to a hung follower does not disable the leader. The follower's state machine
// hangs, but the follower still responds to heartbeats. After two failed transfers, the leader still accepts
// commands. A transfer succeeds once the follower recovers.
func TestTransferToOneThatHangs(t *testing.T) { virtualtest.Run(t, testTransferToOneThatHangs) }

func testTransferToOneThatHangs(t *testing.T) {
	w := newWorld(t)
	w.heartbeat = 1500 * time.Millisecond
	nodes := w.startThree()
	a, b, c := nodes[0], nodes[1], nodes[2]
	apply := func(command string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(w.ctx(), 4*time.Second)
		defer cancel()
		if _, err := a.Apply(ctx, []byte(command)); err != nil {
			t.Fatalf("a, which leads (%v), refuses %s: %v", a.IsLeader(), command, err)
		}
	}
	apply("one")
	w.awaitCommands([]string{"one"}, nodes...)

	c.list.mu.Lock()
	hangs := true
	defer func() {
		if hangs {
			c.list.mu.Unlock()
		}
	}()
	// Apply more entries than Raft can queue for the blocked state machine of node c. Raft's main loop on that
	// node then hangs as well.
	for i := range 320 {
		apply(fmt.Sprint(i))
	}
	for i := range 2 {
		ctx, cancel := context.WithTimeout(w.ctx(), 4*time.Second)
		if err := a.TransferTo(ctx, "c"); !errors.Is(err, consensus.ErrTarget) {
			t.Errorf("transfer %d to one that hangs: %v", i, err)
		}
		cancel()
		apply("after a transfer")
	}
	if _, err := b.Campaign(w.ctx()); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "b leads", func() bool { return b.IsLeader() && !a.IsLeader() })
	c.list.mu.Unlock()
	hangs = false
	for _, next := range []*node{c, a} {
		testenv.Eventually(t, next.id+" is given the lead", func() bool {
			_ = w.leader(nodes...).TransferTo(w.ctx(), next.id) // may fail while the target catches up
			return next.IsLeader()
		})
	}
	apply("in a later term")
}
