package cluster_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// restartAsReplica restarts a voter with --nonvoter.
func (n *node) restartAsReplica() {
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

func TestFollowerOfTwoHostsKeepsItsVoteWhileTheArchiveIsDown(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, _ := startTwoWithArchive(t)
		primary := w.primary()
		follower := w.others(primary)[0]
		follower.pinAddress()
		primary.archive.unreachable.Store(true)
		follower.archive.unreachable.Store(true)
		follower.restartAsReplica()
		time.Sleep(10 * time.Second)
		w.checkAcked(w.primary())

		primary.archive.unreachable.Store(false)
		follower.archive.unreachable.Store(false)
		testenv.Eventually(t, "the follower has lost its vote", func() bool { return !primary.c.IsVoter(follower.id) })
		w.checkAcked(w.primary())
	})
}
