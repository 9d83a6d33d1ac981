package once

import (
	"fmt"
	"maps"
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
)

func TestRollbackIsOfferedOnlyAfterACommit(t *testing.T) {
	offers := func(c *call) bool { return len(c.last().Points) > 0 || !c.last().Since.IsZero() }
	for _, tenants := range []int{0, state.MaxTaskDatabases} {
		for _, status := range []int{0, 3} {
			for _, commits := range []bool{false, true} {
				runCase(t, fmt.Sprint(tenants, status, commits), func(t *testing.T, w *fakeCluster) {
					for i := range tenants {
						w.write(fmt.Sprint("tenant", i))
					}
					runner, waiter := w.call(t, "n1", api.Once{OfferRollback: true}), w.call(t, "n2", api.Once{})
					if commits {
						w.write("app")
					}
					runner.finish(status)
					if runner.want(api.OnceRan, ""); offers(runner) != commits {
						t.Errorf("the caller was told %+v", runner.last())
					}
					if status == 0 {
						return
					}
					w.write("app") // a visitor
					for _, c := range []*call{waiter, w.call(t, "n1", api.Once{})} {
						if c.want(api.OnceFailed, "status 3"); offers(c) != commits {
							t.Errorf("%s was told %+v", c.node.name, c.last())
						}
					}
				})
			}
		}
	}
}

func TestRepetitionOffersTheRollbackOfAnInterruptedAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		attempt func(*testing.T, *fakeCluster, *call)
		offers  bool
	}{
		"interrupted after a commit": {func(_ *testing.T, w *fakeCluster, _ *call) { w.write("app") }, true},
		"interrupted before":         {func(*testing.T, *fakeCluster, *call) {}, false},
		"failed":                     {func(_ *testing.T, w *fakeCluster, first *call) { w.write("app"); first.finish(3) }, false},
		"rolled back":                {func(t *testing.T, w *fakeCluster, _ *call) { w.write("app"); w.rollBack(t, "app", 1) }, false},
	} {
		runCase(t, name, func(t *testing.T, w *fakeCluster) {
			first := w.call(t, "n1", api.Once{Retry: true})
			start := first.last()
			c.attempt(t, w, first)
			w.promote(t, "n2")
			second := w.call(t, "n2", api.Once{Retry: true})
			second.want(api.OnceRun, "")
			offer := second.last().Interrupted
			if start.Interrupted != nil || (offer != nil) != c.offers {
				t.Fatalf("the attempts start with the offers %+v and %+v", start.Interrupted, offer)
			}
			if c.offers && !maps.Equal(offer.Points, start.Points) {
				t.Errorf("the offer is %v, want %v", offer.Points, start.Points)
			}
		})
	}
}
