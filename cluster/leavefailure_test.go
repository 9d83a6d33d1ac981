package cluster_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// A node that has left deletes its membership, so Leave must not succeed while the others still count on it.
func TestNodeThatCannotLeaveStaysAMember(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThree(t)
		primary := w.primary()
		follower := w.others(primary)[0]
		wantMember := func(n *node, operation string, err, want error) {
			t.Helper()
			if !errors.Is(err, want) || n.c.Removal() != nil || !primary.c.IsVoter(n.id) {
				t.Errorf("%s returned %v, want %v; removal: %v; voters: %v", operation, err, want, n.c.Removal(), primary.c.Voters())
			}
		}
		ctx := timeoutCtx(t)
		wantMember(primary, "the primary's removal", follower.c.Remove(ctx, primary.name), member.ErrIsPrimary)
		wantMember(follower, "a voter's departure", follower.c.Depart(ctx), cluster.ErrInvalid)
		err := follower.c.Call(ctx, primary.id, "cluster.depart", member.IDRequest{ID: follower.id}, nil)
		wantMember(follower, "a voter's request to depart", err, cluster.ErrInvalid)
		stranded := errors.New("a tenant is only on this node")
		wantMember(follower, "leaving after a failed check", follower.c.LeaveIf(ctx, func() error { return stranded }), stranded)

		for _, n := range w.others(primary) {
			n.data.mu.Lock()
			n.data.noPromote = true
			n.data.mu.Unlock()
		}
		wantMember(primary, "leaving without a successor", primary.c.Leave(ctx), cluster.ErrInvalid)

		w.net.Cut(follower.host, primary.host)
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		wantMember(follower, "leaving without contact", follower.c.Leave(ctx), context.DeadlineExceeded)
	})
}
