package cluster_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func asWitness(c *cluster.Config) { c.Witness = true }

// startTwoWithWitness starts two nodes with databases and a witness, a voter without databases. It returns once
// all three vote and the second node has heard from the primary. A node that never heard from the primary might
// lack its commits, so it would refuse to take over when a test kills the primary.
func startTwoWithWitness(t *testing.T, timing cluster.Timing) (w *testCluster, first, second, witness *node) {
	w = newTestCluster(t)
	w.timing = timing
	first = w.add("n1", nil)
	bootstrapApp(w, first)
	witness = w.add("witness", asWitness)
	witness.start(first.c.Address())
	testenv.Eventually(t, "the witness is a member", func() bool { return first.c.State().IsWitness(witness.c.Self()) })
	if got := len(first.c.Voters()); got != 1 {
		t.Errorf("%d voters with one copy and a witness", got)
	}
	second = w.add("n2", nil)
	second.start(first.c.Address())
	w.awaitVoters(3)
	testenv.Eventually(t, "the second one hears the primary", second.c.Followed)
	return w, first, second, witness
}

// TestWitnessMakesMajority checks that the second host takes over with the witness's vote when the primary is
// killed. Once the killed host returns, commits must be acknowledged again, and no acknowledged commit may be
// lost.
func TestWitnessMakesMajority(t *testing.T) { virtualtest.Run(t, testWitnessMakesMajority) }

func testWitnessMakesMajority(t *testing.T) {
	w, first, second, witness := startTwoWithWitness(t, cluster.TimingLAN())
	w.checkAcked(w.primary())
	testenv.Eventually(t, "both know the witness", func() bool { return second.c.State().IsWitness(witness.c.Self()) })
	old := w.primary()
	heir := first
	if old == first {
		heir = second
	}
	old.kill()
	testenv.Eventually(t, "the other one is primary", func() bool { return heir.c.Role() == cluster.RolePrimary })
	acked := w.referee.ackedCount("app")
	if witness.c.Role() == cluster.RolePrimary {
		t.Error("the witness is primary")
	}
	old.start()
	testenv.Eventually(t, "syncs are answered again", func() bool { return w.referee.ackedCount("app") > acked })
	w.checkAcked(w.primary())
}

// TestWitnessPassesOn checks that a witness, a voter without databases, transfers Raft leadership to another
// node after winning an election. The cluster must get a new primary without a series of failed attempts. Each
// attempt uses up an epoch, and the test tolerates one extra.
func TestWitnessPassesOn(t *testing.T) { virtualtest.Run(t, testWitnessPassesOn) }

func testWitnessPassesOn(t *testing.T) {
	w, _, _, witness := startTwoWithWitness(t, cluster.TimingAuto())
	old := w.primary()
	epoch := old.c.State().Primary.Epoch
	if err := old.c.Call(timeoutCtx(t), witness.c.Self(), "cluster.campaign", struct{}{}, nil); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the witness has led", func() bool { return witness.log.Contains("witness is transferring leadership") })
	testenv.Eventually(t, "the next primary", func() bool { return w.primary().c.State().Primary.Epoch > epoch })
	if now := w.primary(); now == witness || now.c.State().Epoch > epoch+2 {
		t.Errorf("%s is primary in epoch %d after %d", now.name, now.c.State().Epoch, epoch)
	}
	w.checkAcked(w.primary())
}

// TestWitnessIsRefused checks the restrictions on a witness, a voter without databases. A switchover to the
// witness must fail, and a second witness cannot join. A member with databases cannot restart as a witness. The
// witness must remain a witness when it restarts without the witness setting.
func TestWitnessIsRefused(t *testing.T) { virtualtest.Run(t, testWitnessIsRefused) }

func testWitnessIsRefused(t *testing.T) {
	w, first, second, witness := startTwoWithWitness(t, cluster.TimingAuto())
	refused := func(what string, err error, says string) {
		t.Helper()
		if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v; want %q", what, err, says)
		}
	}
	refused("switch over to it", first.c.Switchover(timeoutCtx(t), "witness"), "stores no databases")
	refused("a second one", w.add("another", asWitness).tryStart(first.c.Address()), "lsnode remove witness")
	second.kill()
	second.configure = asWitness
	refused("a copy becomes one", second.tryStart(), "lsnode leave")
	second.configure = nil
	second.start()
	witness.kill()
	witness.configure = nil
	witness.start()
	if !witness.c.Witness() {
		t.Error("the witness is none after a restart")
	}
	w.awaitVoters(3)
}

// A witness stores no databases, and votes only to make the number of voters odd. TestWitnessStandsBy checks
// that the witness votes when two hosts have databases, but not when one or three do.
func TestWitnessStandsBy(t *testing.T) { virtualtest.Run(t, testWitnessStandsBy) }

func testWitnessStandsBy(t *testing.T) {
	w, first, _, witness := startTwoWithWitness(t, cluster.TimingAuto())
	third := w.add("n3", nil)
	third.start(first.c.Address())
	testenv.Eventually(t, "three copies vote", func() bool {
		return len(first.c.Voters()) == 3 && first.c.IsVoter(third.c.Self()) && !first.c.IsVoter(witness.c.Self())
	})
	third.kill()
	if err := first.c.Remove(timeoutCtx(t), "n3"); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the witness votes", func() bool { return len(first.c.Voters()) == 3 && first.c.IsVoter(witness.c.Self()) })
	if err := first.c.Remove(timeoutCtx(t), "n2"); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "one voter is left", func() bool { return first.c.SoleVoter() })
	w.checkAcked(w.primary())
}

// TestLastPrimaryIsAwaited checks that a follower does not take over if it may lack the newest commits.
//
// The cluster has two hosts and a witness, which votes but stores no data. The follower goes down, and the
// primary writes alone and then crashes. The follower must wait, even across restarts, until that primary is
// back or has been removed.
func TestLastPrimaryIsAwaited(t *testing.T) { virtualtest.Run(t, testLastPrimaryIsAwaited) }

func testLastPrimaryIsAwaited(t *testing.T) {
	w, first, second, witness := startTwoWithWitness(t, cluster.TimingLAN())
	last, other := w.primary(), first
	if last == first {
		other = second
	}
	// Keep each node's address across restarts. This test restarts all nodes, so none stays up to tell the
	// others about new addresses.
	for _, n := range w.nodes {
		address := n.c.Address()
		n.configure = func(c *cluster.Config) { c.Listen = address }
	}
	alone := func() state.Position {
		t.Helper()
		before := last.disk.last("app")
		testenv.Eventually(t, "it writes alone", func() bool { return last.disk.last("app").TXID > before.TXID+20 })
		last.kill()
		return last.disk.last("app")
	}
	awaits := func() {
		t.Helper()
		witness.kill()
		witness.start()
		other.start()
		testenv.Eventually(t, "the last primary is waited for", func() bool { return other.c.Awaits() == last.id })
	}
	other.kill()
	newest := alone()
	awaits()
	other.kill()
	awaits()
	last.start()
	next := w.primary()
	if got := next.disk.last("app"); got.Compare(newest) < 0 {
		t.Errorf("%s is primary at %s, and %s had %s", next.name, got, last.name, newest)
	}
	if other.c.Awaits() != "" {
		t.Error("it is waited for still")
	}

	testenv.Eventually(t, "the same one is primary", func() bool {
		_ = w.primary().c.Switchover(timeoutCtx(t), last.name) // may fail until the target has caught up
		return last.c.Role() == cluster.RolePrimary
	})
	other.kill()
	alone()
	awaits()
	if err := other.c.Remove(timeoutCtx(t), last.name); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the other one is primary", func() bool { return other.c.Role() == cluster.RolePrimary })
}
