package cluster_test

import (
	"context"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A node that Raft has dropped never learns of the next leader, so its retries cannot deliver the result.
func TestLeaveSucceedsIfTheNextPrimaryCompletesIt(t *testing.T) {
	for name, leave := range map[string]func(context.Context, *node) error{
		"leave":  func(ctx context.Context, n *node) error { return n.c.Leave(ctx) },
		"remove": func(ctx context.Context, n *node) error { return n.c.Remove(ctx, n.name) },
	} {
		t.Run(name, func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				w := startThree(t)
				old := w.primary()
				leaving := w.add("leaving", nonvoter)
				leaving.start(old.c.Address())
				testenv.Eventually(t, "the node is a member", func() bool { return leaving.isMember(leaving.name) })
				old.c.Server.Handle("cluster.remove", member.Method(func(ctx context.Context, _ string, r member.IDRequest) (member.Empty, error) {
					old.c.Server.Handle("cluster.remove", member.Method(refuseAsFormerPrimary))
					if err := old.c.ForgetInRaft(ctx, r.ID); err != nil {
						t.Error(err)
					}
					if err := old.c.Switchover(ctx, ""); err != nil {
						t.Error(err)
					}
					return member.Empty{}, member.ErrNoPrimary
				}))
				testenv.Must(t, leave(timeoutCtx(t), leaving))
				leaving.awaitRemoved()
				if w.primary().isMember(leaving.name) {
					t.Error("the node has left, but is still a member")
				}
			})
		})
	}
}

func TestLeaveHandsOverIfTheNodeBecomesPrimary(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThree(t)
		old := w.primary()
		leaving := w.others(old)[0]
		elect := sync.OnceValue(func() error { return old.c.Switchover(timeoutCtx(t), leaving.name) })
		testenv.Must(t, leaving.c.LeaveIf(timeoutCtx(t), elect))
		leaving.awaitRemoved()
		w.checkAcked(w.primary())
	})
}

func refuseAsFormerPrimary(context.Context, string, member.IDRequest) (member.Empty, error) {
	return member.Empty{}, member.ErrNoPrimary
}
