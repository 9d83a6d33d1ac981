package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// onTermEnd makes the node call do before it fences its databases.
func (n *node) onTermEnd(do func()) {
	n.data.mu.Lock()
	defer n.data.mu.Unlock()
	n.data.onTermEnd = do
}

// endTerm makes the primary step down.
func (n *node) endTerm() {
	n.w.t.Helper()
	if err := n.c.GoBeyond(timeoutCtx(n.w.t), 0); !errors.Is(err, cluster.ErrNoPrimary) {
		n.w.t.Errorf("end the term: %v", err)
	}
}

// A sole voter leaves its databases writable, so it must know at that time whether there is a second voter.
func TestSoleVotersTermOutlastsAMembershipChange(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, n := startOne(t)
		var ended atomic.Bool
		n.onTermEnd(func() { ended.Store(true) })
		err := n.c.DuringMembershipChange(timeoutCtx(t), func() {
			n.endTerm()
			if time.Sleep(time.Second); ended.Load() {
				t.Error("the term has ended during the change")
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, "the term ends", ended.Load)
	})
}

func TestPrimaryDoesNotVoteBeforeItIsFenced(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, n := startOne(t)
		fence := make(chan struct{})
		defer close(fence)
		n.onTermEnd(func() { <-fence })
		n.endTerm()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		// The request names no earlier primary, so no lease delays the vote.
		if err := n.c.Call(ctx, n.id, "cluster.position", map[string]any{"epoch": n.c.State().Epoch + 1}, nil); err == nil {
			t.Error("the node has voted")
		}
	})
}

func TestUnfencedPrimaryLeavesItsLeaseInTheArchive(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, _ := startTwoWithArchive(t)
		old := w.primary()
		follower := w.others(old)[0]
		time.Sleep(3 * time.Second) // Both hosts check the new record.
		w.net.Cut(old.host, follower.host)
		w.net.Cut(follower.host, old.host)
		time.Sleep(3 * time.Second)
		if w.primary() != old {
			t.Fatal("the primary has lost its lease")
		}
		old.kill()
		if time.Sleep(3 * time.Second); follower.c.Role() == cluster.RolePrimary {
			t.Error("the follower has taken over before the lease in the archive expired")
		}
		w.checkAcked(w.primary())
	})
}

func TestFailedHandoverKeepsThePrimary(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThree(t)
		old := w.primary()
		target, epoch := w.others(old)[0], old.c.State().Epoch
		data := target.data
		target.c.Server.Handle("test.append", func(ctx context.Context, from string, body []byte) (any, error) {
			var r appendRequest
			if err := json.Unmarshal(body, &r); err != nil || r.Pre == r.Post { // the request of memData.push
				return nil, errInjected
			}
			return data.handleAppend(ctx, from, body)
		})
		if err := old.c.Switchover(timeoutCtx(t), target.name); err == nil || w.primary() != old || old.c.State().Epoch != epoch {
			t.Errorf("the switchover returned %v, and the primary is %+v", err, old.c.State().Primary)
		}
	})
}

func TestSwitchoverFailsIfAnotherNodeTakesOver(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThree(t)
		old := w.primary()
		target := w.others(old)[0]
		target.data.mu.Lock()
		target.data.advanceErr = errInjected
		target.data.mu.Unlock()
		if err := old.c.Switchover(timeoutCtx(t), target.name); err == nil {
			t.Errorf("the switchover to %s succeeded, and %s is primary", target.name, w.primary().name)
		}
	})
}
