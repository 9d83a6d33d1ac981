package cluster_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// restartAsReplicaWithoutArchive cuts a follower and its primary off from the archive, and restarts the follower with
// --nonvoter.
func (n *node) restartAsReplicaWithoutArchive(primary *node) {
	n.pinAddress()
	primary.archive.unreachable.Store(true)
	n.archive.unreachable.Store(true)
	n.kill()
	configure := n.configure
	n.configure = func(c *cluster.Config) {
		configure(c)
		nonvoter(c)
	}
	n.start()
}

// Raft checks its quorum periodically, so the test tries a range of offsets from that check.
func TestPrimaryOfTwoHostsKeepsItsTermWhenTheFollowerLeaves(t *testing.T) {
	for offset := time.Duration(0); offset < 400*time.Millisecond; offset += 50 * time.Millisecond {
		t.Run(offset.String(), func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				w, _ := startTwoWithArchive(t)
				primary := w.primary()
				epoch := primary.c.State().Primary.Epoch
				time.Sleep(time.Second + offset)
				testenv.Must(t, w.others(primary)[0].c.Leave(timeoutCtx(t)))
				testenv.Eventually(t, "the primary is the only voter", primary.c.SoleVoter)
				if now := w.primary().c.State().Primary.Epoch; now != epoch {
					t.Errorf("epoch %d has replaced epoch %d", now, epoch)
				}
			})
		})
	}
}

func TestFollowerOfTwoHostsBecomesAReplicaWhileTheArchiveIsDown(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, _ := startTwoWithArchive(t)
		primary := w.primary()
		w.others(primary)[0].restartAsReplicaWithoutArchive(primary)
		testenv.Eventually(t, "the primary is the only voter", primary.c.SoleVoter)
		w.checkAcked(w.primary())
		testenv.Eventually(t, "the archive voter is deleted", func() bool { return primary.c.State().ArchiveVoter().ID == "" })
	})
}

// The archive cannot give up its vote first, because that leaves two voters of which one lacks commits.
func TestLaggingFollowerOfTwoHostsKeepsItsVoteUntilTheArchiveResponds(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, _ := startTwoWithArchive(t)
		primary := w.primary()
		follower := w.others(primary)[0]
		primary.data.mu.Lock()
		primary.data.late = map[string]int{follower.id: 1 << 30}
		primary.data.mu.Unlock()
		follower.restartAsReplicaWithoutArchive(primary)
		testenv.Eventually(t, "a demotion has failed", func() bool { return primary.log.Contains("make " + follower.name + " a non-voter") })
		w.checkAcked(w.primary())
		if !primary.c.IsVoter(follower.id) {
			t.Error("the follower has lost its vote, although the archive cannot replace it")
		}

		primary.archive.unreachable.Store(false)
		testenv.Eventually(t, "the primary is the only voter", primary.c.SoleVoter)
		w.checkAcked(w.primary())
	})
}
