package cluster_test

import (
	"context"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// A node that joins through a follower while the leader is dead retries until there is a new leader.
func TestJoinJustAfterLeaderDied(t *testing.T) { virtualtest.Run(t, testJoinJustAfterLeaderDied) }

func testJoinJustAfterLeaderDied(t *testing.T) {
	w := startThree(t)
	primary := w.primary()
	follower := w.others(primary)[0]
	primary.kill()
	w.add("n4", nil).start(follower.c.Address())
}

// A join is one of the requests that a follower forwards to the leader. If such a request is interrupted, its sender must
// learn that it may retry, and that the request may have had an effect.
func TestInterruptedForwardedRequestIsRetryable(t *testing.T) {
	for name, interrupt := range map[string]func(ctx context.Context, kill func()) error{
		"the leader dies": func(ctx context.Context, kill func()) error {
			kill()
			<-ctx.Done()
			return ctx.Err()
		},
		"the leader's time expires": func(context.Context, func()) error { return context.DeadlineExceeded },
		"the leader's term ends":    func(context.Context, func()) error { return context.Canceled },
	} {
		t.Run(name, func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) { testInterruptedForwardedRequest(t, interrupt) })
		})
	}
}

func testInterruptedForwardedRequest(t *testing.T, interrupt func(ctx context.Context, kill func()) error) {
	const method = "test.interrupted"
	w := startThree(t)
	primary := w.primary()
	follower, sender := w.others(primary)[0], w.others(primary)[1]
	kill := make(chan struct{})
	for _, n := range []*node{primary, follower} {
		member.AnswerAtLeader(n.c.Member, method, func(ctx context.Context, _ member.Empty) (member.Empty, error) {
			return member.Empty{}, interrupt(ctx, func() { close(kill) })
		})
	}
	result := make(chan error, 1)
	go func() { result <- sender.c.Call(t.Context(), follower.c.Self(), method, member.Empty{}, nil) }()
	var err error
	select {
	case <-kill:
		primary.kill()
		err = <-result
	case err = <-result:
	}
	if !member.Retryable(err) || !errors.Is(err, consensus.ErrUnknown) {
		t.Errorf("the sender got %v; want a retryable error with an unknown outcome", err)
	}
}
