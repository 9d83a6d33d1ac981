package cluster_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// recoverAlone stops the node and makes it the only member of its cluster.
func (n *node) recoverAlone() {
	t := n.w.t
	n.stop()
	r, err := cluster.OpenRecovery(virtualtest.Context(t), n.dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(r.GoOnAlone(0), r.Close()); err != nil {
		t.Fatal(err)
	}
}

// The vote would give the nodes that a recovery has dropped a quorum, and so a second primary.
func TestRecoveredNodeDoesNotVoteInItsFormerCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, n := startOne(t)
		n.recoverAlone()
		n.start()
		s := w.primary().c.State()
		var response struct{ Recovery state.Recovery }
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		err := n.c.Call(ctx, n.id, "cluster.position", map[string]any{"epoch": s.Epoch + 1, "recovered": 0}, &response)
		if err != nil || response.Recovery.Epoch != s.Recovered || n.c.Promised() > s.Epoch {
			t.Errorf("the node responded with %+v and promised epoch %d: %v", response, n.c.Promised(), err)
		}
	})
}

// A recovered node that is alone returns to a cluster that has kept running. With further members it must not, because
// they have acknowledged its commits.
func TestRecoveredClusterWithMembersDoesNotYield(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThree(t)
		alone := w.others(w.primary())[0]
		others, joiner := w.others(alone), w.add("n4", nil)
		for _, n := range others {
			w.net.Cut(n.host, alone.host)
			w.net.Cut(alone.host, n.host)
		}
		alone.recoverAlone()
		alone.referee = newReferee(t)
		joiner.referee = alone.referee
		alone.start()
		joiner.start(alone.c.Address())
		time.Sleep(3 * state.ClocksDiffer)
		w.net.Heal()
		time.Sleep(15 * time.Second)
		if err := alone.c.Removal(); err != nil {
			t.Errorf("the primary has left its new member: %v", err)
		}
	})
}
