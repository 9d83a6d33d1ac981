package handover

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// lateBucket lists each object only some time after its upload.
type lateBucket struct {
	*store.Memory
	lag *atomic.Int64
}

func (b lateBucket) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range b.Memory.List(ctx, prefix, after, delimited) {
			hidden := err == nil && time.Since(o.Modified) < time.Duration(b.lag.Load())
			if !hidden && !yield(o, err) {
				return
			}
		}
	}
}

func TestCleanStopLeavesTheLastCommitsListed(t *testing.T) {
	roles := map[string]func(*testNode){
		"a sole voter":                func(n *testNode) { n.voters.Store(&[]string{"n1"}) },
		"a primary whose voters stop": func(n *testNode) { n.exiting.Store(true) },
		"a primary with a successor": func(n *testNode) {
			n.stepDown = func(context.Context) error {
				n.change(func(s *state.State) { s.Primary = state.Primary{Node: "n2", Epoch: 2} })
				return nil
			}
		},
	}
	// upload archives a commit, which is the only one that the store lists late.
	upload := func(n *testNode, lag time.Duration) {
		time.Sleep(2 * time.Minute)
		n.listingLag.Store(int64(lag))
		n.wantWrite("app", accepted)
		testenv.Must(n.t, n.h.Archives().Flush(n.t.Context(), n.term))
	}
	all := map[string]func(*testing.T, *testNode){}
	for name, assume := range roles {
		all[name+" waits"] = func(t *testing.T, n *testNode) {
			assume(n)
			upload(n, 15*time.Second)
			testenv.Must(t, n.stop())
			plan, err := restore.NewSource(lateBucket{n.bucket, &n.listingLag}, "app").Plan(t.Context(), restore.Target{})
			if want := n.h.TXLog.Last("app").TXID; err != nil || plan.TXID != want {
				t.Errorf("plan = %+v, %v; want transaction %d", plan, err, want)
			}
		}
		all[name+" gives up"] = func(t *testing.T, n *testNode) {
			assume(n)
			upload(n, time.Minute)
			wantError(t, n.stop(), "does not list the last uploads yet (app)")
		}
	}
	cases(t, all)
}
