package consensus_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A follower that campaigns wins even against a healthy leader. On the leader, Campaign does nothing.
func TestCampaign(t *testing.T) { virtualtest.Run(t, testCampaign) }

func testCampaign(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	leading, err := nodes[0].Lead(w.ctx())
	if err != nil {
		t.Fatal(err)
	}
	// Wait until node b has every log entry. Otherwise it would lose the election and retry only after the
	// election timeout.
	testenv.Eventually(t, "b follows with all entries", func() bool {
		return nodes[1].Leader() == "a" && nodes[1].LastIndex() >= nodes[0].LastIndex()
	})
	if began, err := nodes[0].Campaign(w.ctx()); !began || err != nil || leading.Err() != nil {
		t.Errorf("the leader's: %v, %v", err, leading.Err())
	}
	testenv.Eventually(t, "b leads", func() bool {
		if _, err := nodes[1].Campaign(w.ctx()); err != nil {
			t.Fatal(err)
		}
		return w.leader(nodes...) == nodes[1]
	})
	if leading.Err() == nil {
		t.Error("the old leadership goes on")
	}
	if nodes[0].LastIndex() == 0 {
		t.Error("its log has no last index")
	}
	w.apply("on we go", nodes...)
}

// A former leader may not know yet that it has been replaced. Its attempt to transfer leadership must fail.
// Otherwise the target would start an election and unseat the new leader.
func TestTransferByAFormerLeader(t *testing.T) { virtualtest.Run(t, testTransferByAFormerLeader) }

func testTransferByAFormerLeader(t *testing.T) {
	w := newWorld(t)
	nodes := w.startThree()
	a, b, c := nodes[0], nodes[1], nodes[2]
	testenv.Eventually(t, "all follow with all entries", func() bool {
		return b.Leader() == "a" && c.Leader() == "a" && b.LastIndex() >= a.LastIndex() && c.LastIndex() >= a.LastIndex()
	})
	w.mu.Lock()
	w.addresses["a"] = "127.0.0.1:1" // make node "a" unreachable
	w.mu.Unlock()
	testenv.Eventually(t, "b leads", func() bool {
		if _, err := b.Campaign(w.ctx()); err != nil {
			t.Fatal(err)
		}
		return b.IsLeader()
	})
	leading, err := b.Lead(w.ctx())
	if err != nil {
		t.Fatal(err)
	}
	if !a.IsLeader() {
		t.Skip("a has heard of it already")
	}
	if err := a.TransferTo(w.ctx(), "c"); err == nil {
		t.Error("a former leader hands over")
	}
	if err := b.VerifyLeader(w.ctx()); err != nil || leading.Err() != nil {
		t.Errorf("the new leader: %v, %v", err, leading.Err())
	}
}

// A sole voter becomes leader without waiting for the heartbeat timeout, also after a restart.
func TestStandAlone(t *testing.T) { virtualtest.Run(t, testStandAlone) }

func testStandAlone(t *testing.T) {
	w := newWorld(t)
	w.heartbeat = time.Hour
	a := w.start("a")
	if err := a.Bootstrap(w.ctx()); err != nil {
		t.Fatal(err)
	}
	a.leadAlone()
	a.stop()
	a = w.start("a")
	a.leadAlone()
}

// A candidate wins its first election even if a voter has restarted, which breaks the candidate's pooled
// connections to that voter.
func TestCampaignAfterVoterRestart(t *testing.T) { virtualtest.Run(t, testCampaignAfterVoterRestart) }

func testCampaignAfterVoterRestart(t *testing.T) {
	w := newWorld(t)
	w.heartbeat = time.Hour // With this timeout a failed election is never repeated, so the first one must succeed.
	nodes := w.startThree()
	a, b, c := nodes[0], nodes[1], nodes[2]
	w.apply("all have the same log", nodes...)
	w.awaitCommands([]string{"all have the same log"}, nodes...)
	// Make node "a" a follower. It keeps the pooled connections that it opened as leader. Restarting node "c"
	// below then breaks the pooled connections to "c".
	if err := a.TransferTo(w.ctx(), "b"); err != nil {
		t.Fatal(err)
	}
	w.apply("b leads", b)
	w.awaitCommands([]string{"all have the same log", "b leads"}, nodes...)
	b.stop()
	c.stop()
	w.listen = w.resolve("c")
	w.start("c")
	if began, err := a.Campaign(w.ctx()); !began || err != nil {
		t.Fatal(began, err)
	}
	w.leader(a)
}

// A voter that misses the leader first has its pre-vote rejected. It starts an election only when told to campaign.
func TestCampaignAfterRejectedPreVote(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newWorld(t)
		w.heartbeat = time.Hour
		nodes := w.startThree()
		a, b, c := nodes[0], nodes[1], nodes[2]
		w.apply("all have the same log", nodes...)
		w.awaitCommands([]string{"all have the same log"}, nodes...)
		term := b.Status().Term
		a.stop()
		if err := b.Retime(consensus.Timing{LeaderLease: time.Second, Heartbeat: time.Second, Election: time.Second}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second) // several rounds of pre-votes
		if b.Leader() != "" || c.Leader() != "a" || b.Status().Term != term {
			t.Fatalf("want a rejected pre-vote in term %d: b has %+v, c has %+v", term, b.Status(), c.Status())
		}
		testenv.Eventually(t, "b leads", func() bool {
			if _, err := b.Campaign(w.ctx()); err != nil {
				t.Fatal(err)
			}
			return b.IsLeader()
		})
	})
}
