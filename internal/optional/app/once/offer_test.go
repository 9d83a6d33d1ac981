package once

import (
	"fmt"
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
