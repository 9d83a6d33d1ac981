package consensus

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A heartbeat that is in progress when the target of a transfer becomes a candidate makes it a follower again.
func TestTransferSurvivesLateHeartbeat(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ctx, token := t.Context(), secure.NewToken()
		a, b := openNode(t, token, "a", nil), openNode(t, token, "b", nil)
		if err := a.Bootstrap(ctx); err != nil {
			t.Fatal(err)
		}
		testenv.Succeeds(t, "two voters", func() error { return a.AddVoter(ctx, "b", b.config.Advertise, 0) })
		header, _, err := a.header("b")
		if err != nil {
			t.Fatal(err)
		}
		var disturbed atomic.Bool
		b.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
			if o.Data == raft.Candidate && !disturbed.Swap(true) {
				beat := &raft.AppendEntriesRequest{RPCHeader: header, Term: a.raft.CurrentTerm()}
				b.transport.heartbeats.handler(raft.RPC{Command: beat, RespChan: make(chan raft.RPCResponse, 1)})
			}
			return false
		}))
		if err := a.TransferTo(ctx, "b"); err != nil || !disturbed.Load() {
			t.Fatalf("transfer: %v; the heartbeat was delivered: %v", err, disturbed.Load())
		}
		testenv.Eventually(t, "b leads", b.IsLeader)
	})
}

// After a shutdown, Raft queues about every second request and never completes it. A goroutine that still waits for
// one fails the test.
func TestRequestsAfterCloseLeaveNoGoroutine(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := openNode(t, secure.NewToken(), "a", nil)
		_ = c.Close()
		for range 40 {
			if err := c.VerifyLeader(t.Context()); !errors.Is(err, ErrClosed) {
				t.Fatal(err)
			}
		}
	})
}
