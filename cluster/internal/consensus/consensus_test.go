package consensus_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestClusterOfOne(t *testing.T) { virtualtest.Run(t, testClusterOfOne) }

func testClusterOfOne(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	if a.HasState() || a.IsLeader() {
		t.Error("a new node has a state")
	}
	if _, err := a.Apply(w.ctx(), []byte("early")); !errors.Is(err, consensus.ErrNotLeader) {
		t.Errorf("apply before bootstrap: %v", err)
	}
	if err := a.Bootstrap(w.ctx()); err != nil {
		t.Fatal(err)
	}
	leading := a.leadAlone()
	result, err := a.Apply(w.ctx(), []byte("one"))
	if err != nil || result != 1 {
		t.Errorf("apply: %v, %v", result, err)
	}
	if err := a.Barrier(w.ctx()); err != nil {
		t.Error(err)
	}
	if err := a.VerifyLeader(w.ctx()); err != nil {
		t.Error(err)
	}
	a.stop()
	if leading.Err() == nil {
		t.Error("the leadership outlives Close")
	}
	if _, err := a.Apply(w.ctx(), []byte("late")); !errors.Is(err, consensus.ErrClosed) {
		t.Errorf("apply after close: %v", err)
	}

	a = w.start("a") // restarts at a new address
	if !a.HasState() {
		t.Error("the state is gone")
	}
	if err := a.Bootstrap(w.ctx()); err == nil {
		t.Error("bootstrapped twice")
	}
	a.leadAlone()
	w.apply("two", a)
	w.awaitCommands([]string{"one", "two"}, a)
}

func TestLeaderDies(t *testing.T) { virtualtest.Run(t, testLeaderDies) }

func testLeaderDies(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	w.apply("one", nodes[0])
	w.awaitCommands([]string{"one"}, nodes...)
	for _, n := range nodes {
		testenv.Eventually(t, "all know the leader", func() bool { return n.Leader() == "a" })
	}
	nodes[0].stop()
	begin := time.Now()
	next := w.leader(nodes[1:]...)
	t.Logf("%s leads after %v", next.id, time.Since(begin))
	w.apply("two", nodes[1:]...)

	// The old leader restarts at a new address and catches up.
	nodes[0] = w.start("a")
	w.awaitCommands([]string{"one", "two"}, nodes...)
	testenv.Eventually(t, "it knows the leader", func() bool { return nodes[0].Leader() != "" })
}

// A node that was down catches up on the Raft log after it restarts.
func TestReturnsAtOnce(t *testing.T) { virtualtest.Run(t, testReturnsAtOnce) }

func testReturnsAtOnce(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	testenv.Eventually(t, "no request waits for a live node", func() bool { return !nodes[0].Awaits("c") })
	nodes[2].stop()
	for i := range 5 {
		w.apply(fmt.Sprint(i), nodes[0])
	}
	testenv.Eventually(t, "the log waits for c's answer", func() bool { return nodes[0].Awaits("c") })
	back := w.start("c")
	w.awaitCommands([]string{"0", "1", "2", "3", "4"}, back)
}

func TestTransfer(t *testing.T) { virtualtest.Run(t, testTransfer) }

func testTransfer(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	leading, err := nodes[0].Lead(w.ctx())
	if err != nil {
		t.Fatal(err)
	}
	changed := nodes[1].Changed()
	testenv.Eventually(t, "b knows all voters", func() bool {
		return !slices.ContainsFunc(nodes[1].Configuration(), func(m consensus.Member) bool { return !m.Voter }) && len(nodes[1].Configuration()) == 3
	})
	nodes[1].Prepare(w.ctx())
	if n := nodes[1].Spares(); n != 4 {
		t.Errorf("%d connections were made ahead", n)
	}
	if err := nodes[0].TransferTo(w.ctx(), "b"); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "what was made ahead is used", func() bool { return nodes[1].Spares() < 3 })
	testenv.Eventually(t, "the old leadership ends", func() bool { return leading.Err() != nil })
	if got := w.leader(nodes...); got.id != "b" {
		t.Errorf("%s leads", got.id)
	}
	select {
	case <-changed:
	case <-time.After(testTimeout):
		t.Error("the change was not told")
	}
	if err := nodes[1].TransferTo(w.ctx(), "nobody"); err == nil {
		t.Error("transferred to nobody")
	}
	if err := nodes[2].TransferTo(w.ctx(), "a"); !errors.Is(err, consensus.ErrNotLeader) {
		t.Errorf("transfer by a follower: %v", err)
	}
}

// TestTransferToOneBehind transfers leadership immediately after committing a command. The receiving node may
// not have stored that command yet, but the transfer must succeed anyway.
func TestTransferToOneBehind(t *testing.T) { virtualtest.Run(t, testTransferToOneBehind) }

func testTransferToOneBehind(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	for i := range 40 {
		leader := w.leader(nodes...)
		if _, err := leader.Apply(w.ctx(), []byte("on we go")); err != nil {
			t.Fatal(err)
		}
		target := nodes[(slices.Index(nodes, leader)+1+i%2)%3]
		begin := time.Now()
		if err := leader.TransferTo(w.ctx(), target.id); err != nil {
			t.Fatalf("transfer %d, after %v: %v", i, time.Since(begin), err)
		}
		testenv.Eventually(t, "it leads", func() bool { return target.IsLeader() })
	}
}

// A leadership transfer to a dead node fails instead of hanging, and the leader still accepts commands.
func TestTransferToTheDead(t *testing.T) { virtualtest.Run(t, testTransferToTheDead) }

func testTransferToTheDead(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	testenv.Eventually(t, "c follows", func() bool { return nodes[2].Leader() == "a" })
	_ = nodes[2].mux.Close()
	apply := func(when string) {
		t.Helper()
		if _, err := nodes[0].Apply(w.ctx(), []byte("on we go")); err != nil {
			t.Errorf("apply %s: %v", when, err)
		}
	}
	// Commit an entry that the dead node lacks. The leader may not know yet that the node is dead, so the first
	// transfer may wait for the node to catch up. That wait must not hang.
	apply("what c lacks")
	testenv.Eventually(t, "the dead is known as dead", func() bool {
		err := nodes[0].TransferTo(w.ctx(), "c")
		if err == nil {
			t.Fatal("transferred to a dead node")
		}
		apply("after a transfer")
		return errors.Is(err, consensus.ErrTarget)
	})
	if err := nodes[0].TransferTo(w.ctx(), ""); err != nil {
		t.Errorf("transfer to whoever answers: %v", err)
	}
	if got := w.leader(nodes[:2]...); got.id != "b" {
		t.Errorf("%s leads", got.id)
	}
}

func TestMembership(t *testing.T) { virtualtest.Run(t, testMembership) }

func testMembership(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	want := []consensus.Member{{"a", w.resolve("a"), true}, {"b", w.resolve("b"), true}, {"c", w.resolve("c"), true}}
	if got := nodes[0].Configuration(); !slices.Equal(got, want) {
		t.Errorf("configuration is %v", got)
	}
	since, err := nodes[0].Settled(w.ctx())
	if err != nil || since == 0 {
		t.Fatalf("settled at %d: %v", since, err)
	}
	if got := nodes[0].Voters(); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("voters are %v", got)
	}
	if err := nodes[0].Demote(w.ctx(), "c", since); err != nil {
		t.Error(err)
	}
	if got := nodes[0].Voters(); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("voters after a demotion are %v", got)
	}
	// A change based on an outdated configuration index is rejected, with an error after which callers retry.
	err = nodes[0].AddVoter(w.ctx(), "c", w.resolve("c"), since)
	if !errors.Is(err, consensus.ErrNotLeader) || nodes[0].Configuration()[2].Voter {
		t.Errorf("a change that rests on an older configuration: %v", err)
	}
	if got := nodes[0].Configuration()[2]; got.Voter {
		t.Errorf("c is %v", got)
	}
	nodes[2].stop()
	w.apply("what c lacks", nodes[0])
	testenv.Eventually(t, "the log waits for c's answer", func() bool { return nodes[0].Awaits("c") })
	if n := nodes[0].heartbeatTargets(); n != 2 {
		t.Errorf("%d nodes get heartbeats", n)
	}
	if err := nodes[0].Remove(w.ctx(), "c", 0); err != nil {
		t.Error(err)
	}
	if got := nodes[0].Configuration(); len(got) != 2 {
		t.Errorf("configuration is %v", got)
	}
	testenv.Eventually(t, "nobody calls a dead node that was removed", func() bool { return nodes[0].heartbeatTargets() == 1 })
	if err := nodes[1].Remove(w.ctx(), "a", 0); !errors.Is(err, consensus.ErrNotLeader) {
		t.Errorf("change by a follower: %v", err)
	}
	// The leader removes itself.
	if err := nodes[0].Remove(w.ctx(), "a", 0); err != nil {
		t.Error(err)
	}
	testenv.Eventually(t, "b is the only voter", func() bool { return slices.Equal(nodes[1].Voters(), []string{"b"}) })
	if _, err := nodes[1].Campaign(w.ctx()); err != nil {
		t.Error(err)
	}
	w.apply("alone", nodes[1])
}

// A leader that loses its quorum steps down, and a command proposed to it fails with ErrUnknown or
// ErrNotLeader.
func TestMinority(t *testing.T) { virtualtest.Run(t, testMinority) }

func testMinority(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	leading, err := nodes[0].Lead(w.ctx())
	if err != nil {
		t.Fatal(err)
	}
	nodes[1].stop()
	nodes[2].stop()
	_, err = nodes[0].Apply(w.ctx(), []byte("lost?"))
	if !errors.Is(err, consensus.ErrUnknown) && !errors.Is(err, consensus.ErrNotLeader) {
		t.Errorf("apply: %v", err)
	}
	testenv.Eventually(t, "the leadership ends", func() bool { return leading.Err() != nil })
}

// A node that joins after log compaction receives the state as a snapshot.
func TestSnapshots(t *testing.T) { virtualtest.Run(t, testSnapshots) }

func testSnapshots(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	if err := a.Bootstrap(w.ctx()); err != nil {
		t.Fatal(err)
	}
	a.leadAlone()
	w.apply("first", a)
	if err := a.Compact(); err != nil {
		t.Fatal(err)
	}
	a.stop()
	a = w.start("a")
	a.leadAlone()
	w.apply("second", a)
	b := w.start("b")
	if err := a.AddNonvoter(w.ctx(), "b", w.resolve("b"), 0); err != nil {
		t.Fatal(err)
	}
	w.awaitCommands([]string{"first", "second"}, a, b)
	if n := b.list.restores(); n != 1 {
		t.Errorf("b got %d snapshots", n)
	}
}

// Connections with the wrong token and garbage traffic do not disturb a three-node cluster.
func TestStrangersDisturbNothing(t *testing.T) { virtualtest.Run(t, testStrangersDisturbNothing) }

func testStrangersDisturbNothing(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	leading, err := nodes[0].Lead(w.ctx())
	if err != nil {
		t.Fatal(err)
	}
	other := newWorld(t)
	stranger := other.start("a") // uses a different cluster token
	for i := range 10 {
		address := w.resolve(nodes[i%3].id)
		if conn, err := stranger.mux.Dial(w.ctx(), address, consensus.Protocol); err == nil {
			t.Error("a stranger was let in")
			_ = conn.Close()
		}
		sockets := network.From(w.ctx())
		conn, err := sockets.Dial(w.ctx(), net.Dialer{}, address)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, "\x16\x03\x01garbage that looks a bit like TLS")
		defer conn.Close()
		if udp, err := sockets.ListenPacket(w.ctx(), ":0"); err == nil {
			_, _ = udp.WriteTo([]byte("garbage"), conn.RemoteAddr())
			_ = udp.Close()
		}
		w.apply(fmt.Sprint(i), nodes[0])
	}
	if leading.Err() != nil {
		t.Error("the leader was disturbed")
	}
}

// A new node at the address of an old one, as after wiping its disk, is not mistaken for the old node.
func TestWrongNodeAtTheAddress(t *testing.T) { virtualtest.Run(t, testWrongNodeAtTheAddress) }

func testWrongNodeAtTheAddress(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	nodes[2].stop()
	impostor := w.start("d")
	w.mu.Lock()
	w.addresses["c"] = w.addresses["d"]
	w.mu.Unlock()
	w.apply("on we go", nodes[0])
	testenv.Eventually(t, "a has called the new node", func() bool { return w.log.Contains("node=a", mux.ErrWrongNode.Error()) })
	if got := impostor.list.get(); len(got) != 0 || impostor.Leader() != "" {
		t.Errorf("the new node got %v, meant for the old one", got)
	}
}

// A node does not count toward a quorum until Config.Ready is closed.
func TestNotReady(t *testing.T) { virtualtest.Run(t, testNotReady) }

func testNotReady(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	nodes[1].stop()
	nodes[2].stop()
	w.ready = make(chan struct{})
	late := w.start("c")
	ctx, cancel := context.WithTimeout(virtualtest.Context(t), 300*time.Millisecond)
	defer cancel()
	if _, err := nodes[0].Apply(ctx, []byte("x")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("committed by one of three: %v", err)
	}
	if got := late.list.get(); len(got) > 0 {
		t.Errorf("it has heard of %v", got)
	}
	close(w.ready)
	w.awaitCommands([]string{"x"}, nodes[0], late)
}
